// Gives the console's JSDoc the generated types of the contract.

import type { DescMessage, MessageJsonType } from "@bufbuild/protobuf";
import type * as generated from "./build/v1.js";

type Exports = typeof generated;

type MethodsOf<Service extends string, All> = {
  [Name in keyof All & string]: All[Name] extends {
    input: infer Input extends DescMessage;
    output: infer Output extends DescMessage;
  }
    ? {
        path: `${Service}/${Capitalize<Name>}`;
        request: MessageJsonType<Input>;
        response: MessageJsonType<Output>;
      }
    : never;
}[keyof All & string];

type Method = {
  [Name in keyof Exports]: Exports[Name] extends { method: infer All }
    ? MethodsOf<Name, All>
    : never;
}[keyof Exports];

declare global {
  type Methods = { [It in Method as It["path"]]: It };
}
