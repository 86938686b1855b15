import {
  create,
  type DescField,
  type DescMessage,
  type DescOneof,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { BOOLEAN, check, kindOf, OBJECT, oneOf, TEXT, unknownName } from "./options.js";

/** As `create`, which would drop a misspelled field such as `dry_run` in silence. */
export function checkedMessage<Schema extends DescMessage>(
  schema: Schema,
  fields: MessageInitShape<Schema>,
): MessageShape<Schema> {
  checkMessage(schema, fields);
  return create(schema, fields);
}

function checkMessage(schema: DescMessage, value: unknown): void {
  check(schema.name, value, OBJECT);
  const { $typeName = schema.typeName, $unknown: _, ...fields } = value as Record<string, unknown>;
  for (const [name, given] of Object.entries(fields)) {
    if (given === undefined || given === null) continue;
    const member = schema.members.find((it) => it.localName === name);
    if (member) checkMember(member, given);
    // An answer may serve as a request, such as a Topic for its name.
    else if ($typeName === schema.typeName) {
      throw unknownName(
        schema.name,
        name,
        schema.members.map((it) => it.localName),
      );
    }
  }
}

function checkMember(member: DescField | DescOneof, given: unknown): void {
  const name = member.localName;
  if (member.kind === "oneof") {
    check(name, given, ["{ case, value }", (it) => "case" in Object(it)]);
    const choice = given as { case: unknown; value: unknown };
    const field = member.fields.find((it) => it.localName === choice.case);
    if (field) checkValue(field, choice.value);
    else if (choice.case !== undefined) {
      check(`${name}.case`, choice.case, oneOf(member.fields.map((it) => it.localName)));
    }
  } else if (member.fieldKind === "list") {
    check(name, given, ["an array", Array.isArray]);
    for (const item of given as unknown[]) checkValue(member, item);
  } else if (member.fieldKind !== "map") {
    checkValue(member, given);
  }
}

/** The encoder checks numbers, but coerces all else. */
function checkValue({ localName, message, scalar }: DescField, value: unknown): void {
  if (scalar === ScalarType.STRING) check(localName, value, TEXT);
  else if (scalar === ScalarType.BOOL) check(localName, value, BOOLEAN);
  else if (scalar === ScalarType.BYTES) {
    check(localName, value, ["a Uint8Array", (it) => kindOf(it).endsWith("Array")]);
  }
  // Wrappers and Struct have plain JavaScript forms.
  else if (message && !/^google\/protobuf\/(wrappers|struct)$/.test(message.file.name)) {
    checkMessage(message, value);
  }
}
