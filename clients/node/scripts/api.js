// Compares the declarations that tsc has emitted with those of a release, by the README's table of
// compatibility: api.js RELEASED_PACKAGE PACKAGE
//
// Assignability would not do: it misses a removed option, and refuses every class with a private member.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";

// TypeScript 7 lacks this API of the compiler, so ../tools has TypeScript 6.
const ts = createRequire(new URL("../tools/", import.meta.url))("typescript");

// Users write values of these types, and of all parameters.
const INPUT = /^(\w*Options|NewRecord|Header|Transaction|UniqueJob|Logger|WithValue)\b|\(\d+\)/;
const OPEN_UNION =
  /^(Notice|ClusterEvent|Reason|Mode|ModeName|Compression|Start|Cause|WatchEvent)$/;
const printer = ts.createPrinter({ removeComments: true });
const print = (node) =>
  printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile()).replace(/\s+/g, " ");
const has = (node, flags) => (ts.getCombinedModifierFlags(node) & flags) !== 0;

/** All that the entries of a package export or refer to. */
class Api {
  /** Each line has its place, and says if it would break the users of that place were it new. */
  lines = new Map();
  #symbols = new Set();
  #checker;

  constructor(folder) {
    const { exports } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
    const file = (entry) => resolve(folder, entry.import.replace(/\.js$/, ".d.ts"));
    const options = { module: ts.ModuleKind.NodeNext, types: [] };
    const program = ts.createProgram(Object.values(exports).map(file), options);
    this.#checker = program.getTypeChecker();
    for (const [name, entry] of Object.entries(exports)) {
      const module = this.#checker.getSymbolAtLocation(program.getSourceFile(file(entry)));
      for (const symbol of this.#checker.getExportsOfModule(module)) {
        this.#add(name, `exports ${symbol.name}`);
        if (!symbol.declarations.some(ts.isTypeOnlyExportDeclaration))
          this.#add(name, `exports ${symbol.name}, without "type"`);
        this.#reach(symbol);
      }
    }
    for (const symbol of this.#symbols) {
      for (const node of symbol.declarations ?? []) {
        const { fileName } = node.getSourceFile();
        const isOurs = fileName.startsWith(resolve(folder, "dist"));
        const place = (fileName.endsWith("_pb.d.ts") ? "proto." : "") + symbol.name;
        if (isOurs && (ts.isSourceFile(node.parent) || ts.isVariableDeclaration(node)))
          this.#declaration(place, node);
      }
    }
  }

  #add(place, text, breaksIfNew = false) {
    this.lines.set(`${place} ${text}`, { place, breaksIfNew });
  }

  #reach(symbol) {
    this.#symbols.add(
      symbol.flags & ts.SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol,
    );
  }

  #follow(node) {
    const symbol = ts.isIdentifier(node) && this.#checker.getSymbolAtLocation(node);
    if (symbol) this.#reach(symbol);
    node.forEachChild((child) => this.#follow(child));
  }

  #declaration(place, node) {
    this.#add(place, "exists");
    const bases = node.heritageClauses?.flatMap((it) => it.types) ?? [];
    for (const base of bases) this.#type(`${place}'s base`, base, true);
    for (const it of node.typeParameters ?? [])
      this.#add(place, `takes <${print(it)}>`, !it.default);
    for (const [index, it] of (node.parameters ?? []).entries()) {
      // Users may ignore a further argument of a callback.
      const isRequired = !it.questionToken && !it.dotDotDotToken && !ts.isFunctionTypeNode(node);
      this.#presence(place, `argument ${index}`, isRequired, true);
      this.#type(`${place}(${index})`, it.type, !ts.isFunctionTypeNode(node));
    }
    for (const it of node.members ?? []) {
      if (
        has(it, ts.ModifierFlags.NonPublicAccessibilityModifier) ||
        (it.name && ts.isPrivateIdentifier(it.name))
      )
        continue;
      const name =
        (has(it, ts.ModifierFlags.Static) ? "static " : "") +
        (it.name ? print(it.name) : ts.SyntaxKind[it.kind]);
      this.#presence(place, name, !it.questionToken, INPUT.test(place));
      if (ts.isPropertySignature(it) || ts.isPropertyDeclaration(it)) {
        if (!has(it, ts.ModifierFlags.Readonly)) this.#add(place, `can set ${name}`);
      }
      this.#declaration(`${place}.${name}`, it);
    }
    if (node.initializer) this.#add(place, `= ${print(node.initializer)}`);
    const isOpen = INPUT.test(place) || OPEN_UNION.test(place) || place.startsWith("proto.");
    if (node.type) this.#type(node.parameters ? `${place}()` : place, node.type, isOpen);
  }

  // An input may become optional, and a part of a result required.
  #presence(place, name, isRequired, isInput) {
    if (isRequired) this.#add(place, `${isInput ? "needs" : "always has"} ${name}`, isInput);
  }

  #type(place, node, isOpen) {
    if (ts.isUnionTypeNode(node)) {
      for (const it of node.types) {
        // The first property tells the objects of a union apart.
        const tag = ts.isTypeLiteralNode(it) ? `{ ${print(it.members[0])} }` : "";
        if (tag) this.#add(place, `can be ${tag}`, !isOpen);
        this.#type(place + tag, it, isOpen);
      }
    } else if (ts.isIntersectionTypeNode(node) || ts.isParenthesizedTypeNode(node)) {
      for (const it of node.types ?? [node.type]) this.#type(place, it, isOpen);
    } else if (ts.isTypeLiteralNode(node) || ts.isFunctionTypeNode(node)) {
      this.#declaration(place, node);
    } else {
      this.#follow(node);
      // Without the path of an `import()`, so that a type can move to another file.
      const name = node.typeName ?? node.qualifier ?? node.expression ?? node;
      this.#add(place, `can be ${print(name)}`, !isOpen);
      for (const [index, it] of (node.typeArguments ?? []).entries())
        this.#type(`${place}<${index}>`, it, isOpen);
    }
  }
}

const [released, today] = process.argv.slice(2).map((folder) => new Api(folder).lines);
const places = new Set([...released.values()].map((it) => it.place));
const breaks = [];
for (const [line, { place }] of released) {
  if (!today.has(line) && !line.startsWith(`${place} needs `))
    breaks.push(`no longer true: ${line}`);
}
for (const [line, { place, breaksIfNew }] of today) {
  if (breaksIfNew && places.has(place) && !released.has(line)) breaks.push(`new: ${line}`);
}
console.log(breaks.join("\n") || `compared ${places.size} released items`);
process.exitCode = breaks.length > 0 ? 1 : 0;
