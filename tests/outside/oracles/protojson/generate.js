// Makes ProtoJSON for any message type from a seed, with a taste for the ends of ranges.

import { ScalarType } from "@bufbuild/protobuf";

const TEXTS = ["", "a", "@type", 'é"\\/', "\0\n\u2028", "🌊", "}]", "null"];
const PACKED_TYPES = ["Any", "Duration", "Int64Value", "Struct", "Timestamp", "Value"];
/** Values that replace a valid one. */
const STRANGERS = [
  null,
  true,
  0,
  -1,
  1.5,
  2 ** 31,
  2 ** 32,
  1e39,
  "",
  "a",
  "-1",
  "NaN",
  "RED",
  "1s",
  [],
  [null],
  {},
];

export class Generator {
  /** How often a value is one of STRANGERS. */
  mistakes = 0;

  constructor(registry, seed) {
    this.registry = registry;
    this.state = BigInt(seed);
  }

  below(end) {
    this.state = BigInt.asUintN(64, this.state * 6364136223846793005n + 1442695040888963407n);
    return Number(this.state >> 24n) % end;
  }

  pick(items) {
    return items[this.below(items.length)];
  }

  some(make) {
    return Array.from({ length: this.below(4) }, make);
  }

  message(type, depth = 3) {
    const name = type.typeName.replace("google.protobuf.", "");
    const fraction = () => this.pick(["", ".5", ".000001", `.${this.below(1e9)}`]);
    if (name === "Duration")
      return `${this.pick(["", "-"])}${this.below(this.pick([2, 3e11]))}${fraction()}s`;
    if (name === "Timestamp") {
      const time = new Date((this.below(3e11) - 6e10) * 1000).toISOString().slice(0, 19);
      return time + fraction() + this.pick(["Z", "+05:30", "-08:00"]);
    }
    if (name === "FieldMask") return this.some(() => this.pick(["a", "lineItems.i32"])).join();
    if (name === "Value")
      return this.pick([null, false, -1.5, "", [], [null, { a: {} }], { "": 1 }]);
    if (name === "Struct" || name.endsWith("Value")) return this.field(type.fields[0], depth);
    return name === "Any" ? this.any(depth) : this.object(type, depth);
  }

  any(depth) {
    const name = this.pick(["test.All", `google.protobuf.${this.pick(PACKED_TYPES)}`]);
    const value = this.message(this.registry.getMessage(name), depth - 1);
    return { ...(name === "test.All" ? value : { value }), "@type": `type.googleapis.com/${name}` };
  }

  object(type, depth) {
    const members = new Map();
    for (let left = type.fields.length && 2 * depth; left > 0; left--) {
      const field = this.pick(type.fields);
      const value = this.stranger(this.field(field, depth - 1));
      members.set(field.oneof ?? field, [this.pick([field.name, field.jsonName]), value]);
    }
    return Object.fromEntries(members.values());
  }

  stranger(value) {
    return this.below(1000) < this.mistakes * 1000 ? this.pick(STRANGERS) : value;
  }

  field(field, depth) {
    const item = () => this.stranger(this.single(field, depth));
    if (field.fieldKind === "list") return this.some(item);
    if (field.fieldKind !== "map") return this.single(field, depth);
    return Object.fromEntries(this.some(() => [this.scalar(field.mapKey), item()]));
  }

  single(field, depth) {
    if (field.message) return this.message(field.message, depth);
    if (field.enum?.name === "NullValue") return null;
    if (field.enum)
      return this.pick([7, ...field.enum.values.flatMap((it) => [it.name, it.number])]);
    return this.scalar(field.scalar);
  }

  scalar(type) {
    const name = ScalarType[type];
    const bytes = Buffer.from(Array.from({ length: 8 }, () => this.below(256)));
    if (name === "BOOL") return this.pick([true, false]);
    if (name === "STRING") return this.pick(TEXTS);
    if (name === "BYTES") return bytes.toString(this.pick(["base64", "base64url"]), this.below(9));
    if (name === "FLOAT" || name === "DOUBLE") {
      const number = name === "FLOAT" ? bytes.readFloatLE() : bytes.readDoubleLE();
      return this.pick([
        0,
        0.1,
        "NaN",
        "-Infinity",
        String(number),
        Number.isFinite(number) ? number : 1,
      ]);
    }
    const bits = Number(name.slice(-2));
    const top = 1n << BigInt(bits - 1);
    const wrap = /^[UF]/.test(name) ? BigInt.asUintN : BigInt.asIntN;
    const number = wrap(bits, this.pick([0n, -1n, top, top - 1n, bytes.readBigInt64LE()]));
    return bits === 32 ? this.pick([Number, String])(number) : String(number);
  }
}
