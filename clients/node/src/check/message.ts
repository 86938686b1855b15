import {
  create,
  type DescField,
  type DescMessage,
  type DescOneof,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { invalid } from "../errors.js";
import { isMistaken, unknownName, warnOfName } from "./names.js";
import { BOOLEAN, check, converted, kindOf, OBJECT, oneOf, TEXT, unsetIn } from "./options.js";

/** A request that changes something must not ignore these, even if it has no such field. */
const SAFEGUARDS = ["dryRun", "validateOnly", "filter"];
const CHANGE = /^(?!Get|List|Describe|Fetch|Peek|Preview).*Request$/;
const SCHEMA = "kelda.v1.Schema";
/** Each of their fields decides which records a topic refuses, so no unknown one is harmless. */
const STRICT = [SCHEMA, "kelda.v1.SchemaConfig", "kelda.v1.UpdateSchemaRequest"];

/**
 * As `create`, which would drop a misspelled field such as `dry_run` in silence. With `isStrict` it
 * refuses every unknown field.
 */
export function checkedMessage<Schema extends DescMessage>(
  schema: Schema,
  fields: MessageInitShape<Schema>,
  isStrict = false,
): MessageShape<Schema> {
  checkMessage(schema, fields, isStrict);
  return create(schema, fields);
}

function checkMessage(schema: DescMessage, value: unknown, isStrict: boolean): void {
  check(schema.name, value, OBJECT);
  if (schema.typeName === SCHEMA && Object(value).kind === "message") {
    throw invalid("schema is a generated descriptor: wrap it, as in schemaOf(OrderSchema)");
  }
  const { $typeName = schema.typeName, $unknown: _, ...fields } = value as Record<string, unknown>;
  for (const [name, given] of Object.entries(fields)) {
    if (given === undefined || given === null) continue;
    const member = schema.members.find((it) => it.localName === name);
    if (member) checkMember(member, given, isStrict);
    // An answer may serve as a request, such as a Topic for its name.
    if (member || $typeName !== schema.typeName) continue;
    if (Object(given).$typeName === SCHEMA) {
      throw invalid(
        `"${name}" in ${schema.name} takes no schema; use schema in topics.create or schemas.update`,
      );
    }
    if (
      isStrict ||
      STRICT.includes(schema.typeName) ||
      isMistaken(name, given, unsetNames(schema, fields))
    ) {
      throw unknownName(schema.name, name, namesOf(schema.members));
    }
    warnOfName(schema.name, name);
  }
}

/** Includes the fields one level down, as for a `retentionMs` outside its `config`. */
function unsetNames(schema: DescMessage, fields: Record<string, unknown>): string[] {
  const nested = schema.members.flatMap((it) => {
    if (it.kind === "oneof") return fields[it.localName] ? [] : namesOf(it.fields);
    if (it.fieldKind !== "message") return [];
    return unsetIn(Object(fields[it.localName]), namesOf(it.message.members));
  });
  const own = namesOf(schema.members);
  const lacking = CHANGE.test(schema.name) ? SAFEGUARDS.filter((it) => !own.includes(it)) : [];
  return [...unsetIn(fields, own), ...nested, ...lacking];
}

function namesOf(members: readonly { localName: string }[]): string[] {
  return members.map((it) => it.localName);
}

function checkMember(member: DescField | DescOneof, given: unknown, isStrict: boolean): void {
  const name = member.localName;
  if (member.kind === "oneof") {
    check(name, given, ["{ case, value }", (it) => "case" in Object(it)]);
    const choice = given as { case: unknown; value: unknown };
    const field = member.fields.find((it) => it.localName === choice.case);
    if (field) checkValue(field, choice.value, isStrict);
    else if (choice.case !== undefined) {
      check(`${name}.case`, choice.case, oneOf(namesOf(member.fields)));
    }
  } else if (member.fieldKind === "list") {
    check(name, given, ["an array", Array.isArray]);
    for (const item of given as unknown[]) checkValue(member, item, isStrict);
  } else if (member.fieldKind !== "map") {
    checkValue(member, given, isStrict);
  }
}

/** The encoder checks numbers, but coerces all else. */
function checkValue(
  { localName, message, scalar }: DescField,
  value: unknown,
  isStrict: boolean,
): void {
  if (scalar === ScalarType.STRING) check(localName, value, TEXT);
  else if (scalar === ScalarType.BOOL)
    check(localName, converted(value, BOOLEAN) ?? false, BOOLEAN);
  else if (scalar === ScalarType.BYTES) {
    check(localName, value, ["a Uint8Array", (it) => kindOf(it).endsWith("Array")]);
  }
  // Wrappers and Struct have plain JavaScript forms.
  else if (message && !/^google\/protobuf\/(wrappers|struct)$/.test(message.file.name)) {
    checkMessage(message, value, isStrict);
  }
}
