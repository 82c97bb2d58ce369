/**
 * Lists the public API of a built package from its type declarations, and compares two such lists.
 *
 * To record a release, build it and run `node test/released/api.mjs ITS_DIST > test/released/VERSION.txt`. Delete the
 * earlier list.
 *
 * A line is `PATH accepts TYPES` for a value that the application supplies, and `PATH is TYPES` for one that it gets.
 * In a path, `.(0)` is the first parameter, `.()` the result, and `.<0>` the first type parameter or argument.
 */

import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

import ts from 'typescript';

const OPTIONS = { strict: true, module: ts.ModuleKind.Node20, lib: ['lib.es2023.d.ts'], types: ['node'] };
/** The entry points, each with the prefix of its paths. */
const ENTRIES = { 'index.d.mts': '', 'otel.d.ts': 'otel/', 'testing.d.ts': 'testing/' };
/** The exported types whose values the application supplies. */
const INPUTS = /Options$|^(Handler|Interceptor|LocalTime|Logger|Operation|Schedule|Schema)$/;

/** @typedef {Map<string, { isInput: boolean, types: Set<string> }>} Api */

/**
 * Yields `[path, reason]` for each change that could break a program that was written for `released`.
 * @param {Api} released
 * @param {Api} present
 */
export function* breaks(released, present) {
  const parentOf = (path) => path.split('.').slice(0, -1).join('.');
  const isGone = (path) => path !== '' && ((released.has(path) && !present.has(path)) || isGone(parentOf(path)));
  for (const [path, { isInput, types }] of released) {
    const now = present.get(path)?.types;
    if (!now) {
      // The members of something that is gone are no further breaks.
      if (!isGone(parentOf(path))) yield [path, 'is gone'];
      continue;
    }
    for (const type of types) if (!now.has(type)) yield [path, `has lost ${type}`];
    for (const type of now) if (!isInput && !types.has(type)) yield [path, `can now be ${type}`];
  }
  for (const [path, { isInput, types }] of present) {
    if (released.has(path) || !isInput || types.has('undefined')) continue;
    // A new alternative, such as an object in place of a string, may have required members.
    const before = released.get(parentOf(path))?.types;
    const hadSameForms = before?.size === present.get(parentOf(path))?.types.size;
    if (before && (hadSameForms || before.has('object'))) yield [path, 'is new and required'];
  }
}

/**
 * @param {string} text
 * @returns {Api}
 */
export function parse(text) {
  return new Map(text.trim().split('\n').map((line) => {
    const [, path, verb, types] = /^(\S+) (accepts|is) (.+)$/.exec(line);
    return [path, { isInput: verb === 'accepts', types: new Set(types.split(' | ')) }];
  }));
}

/**
 * @param {string} dist
 * @returns {Api}
 */
export function publicApi(dist) {
  const program = ts.createProgram(Object.keys(ENTRIES).map((file) => join(dist, file)), OPTIONS);
  const checker = program.getTypeChecker();
  const exported = new Map();
  const values = new Set();
  for (const [file, prefix] of Object.entries(ENTRIES)) {
    const module = checker.getSymbolAtLocation(program.getSourceFile(join(dist, file)));
    for (const symbol of checker.getExportsOfModule(module)) {
      const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      exported.set(target, prefix + symbol.name);
      if (checker.getTypeOfSymbol(module).getProperty(symbol.name)) values.add(target);
    }
  }
  const lister = new Lister(checker, exported);
  for (const [symbol, name] of exported) lister.addExport(name, symbol, values.has(symbol));
  return lister.api;
}

class Lister {
  /** @type {Api} */
  api = new Map();

  /**
   * @param {ts.TypeChecker} checker
   * @param {Map<ts.Symbol, string>} exported
   */
  constructor(checker, exported) {
    this.checker = checker;
    this.exported = exported;
  }

  /** `isValue` is false for a class that is exported only as a type. */
  addExport(name, symbol, isValue) {
    if (!(symbol.flags & ts.SymbolFlags.Type)) return this.addType(name, false, this.checker.getTypeOfSymbol(symbol));
    const type = this.checker.getDeclaredTypeOfSymbol(symbol);
    if (type.isClassOrInterface()) {
      this.add(name, INPUTS.test(name), isValue ? 'class' : 'object');
      this.addMembers(name, INPUTS.test(name), [type]);
    } else {
      this.addType(name, INPUTS.test(name), type);
    }
    this.addTypeParameters(name, symbol.declarations[0]);
    if (!isValue) return;
    this.addSignatures(`${name}.new`, false, this.checker.getTypeOfSymbol(symbol).getConstructSignatures());
    for (let [base] = type.getBaseTypes(); base; [base] = (base.target ?? base).getBaseTypes()) {
      if (this.isNamed(base)) this.add(`${name}.extends.${base.symbol.name}`, false, 'true');
    }
  }

  add(path, isInput, text) {
    if (!this.api.has(path)) this.api.set(path, { isInput, types: new Set() });
    this.api.get(path).types.add(text);
  }

  /** Returns whether applications know a class or an interface by its name. Other types count by their structure. */
  isNamed({ symbol }) {
    const isDeclared = symbol?.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface);
    return isDeclared && (this.exported.has(symbol) || isForeign(symbol));
  }

  addType(path, isInput, type) {
    const objects = [];
    for (const alternative of type.isUnion() ? type.types : [type]) {
      // An intersection that only narrows a named type, such as `Topic & string`, counts as that type.
      const parts = alternative.isIntersection() ? alternative.types : [];
      const isNarrowed = parts.every((part) => this.isNamed(part) || !(part.flags & ts.TypeFlags.Object));
      const one = (isNarrowed && parts.findLast((part) => this.isNamed(part))) || alternative;
      if (this.isNamed(one)) {
        this.add(path, isInput, one.symbol.name);
        // The argument of Uint8Array is a default of the compiler.
        const count = one.symbol.name === 'Uint8Array' ? 0 : one.target?.typeParameters?.length;
        const given = count ? this.checker.getTypeArguments(one).slice(0, count) : [];
        given.forEach((argument, index) => this.addType(`${path}.<${index}>`, isInput, argument));
      } else if (one.getCallSignatures().length > 0) {
        this.addSignatures(path, isInput, one.getCallSignatures());
      } else if (one.flags & ts.TypeFlags.Object || one.isIntersection()) {
        this.add(path, isInput, 'object');
        objects.push(one);
      } else {
        this.add(path, isInput, this.checker.typeToString(one));
      }
    }
    this.addMembers(path, isInput, objects);
  }

  /** Adds the members of the alternatives of a union. A member is optional if one alternative lacks it. */
  addMembers(path, isInput, alternatives) {
    for (const type of alternatives) {
      for (const member of type.getProperties().filter(isPublic)) {
        const memberPath = `${path}.${member.name}`;
        this.addType(memberPath, isInput, this.checker.getTypeOfSymbol(member));
        const isInAll = alternatives.every((other) => other.getProperty(member.name));
        if (member.flags & ts.SymbolFlags.Optional || !isInAll) this.add(memberPath, isInput, 'undefined');
      }
      if (type.getStringIndexType()) this.addType(`${path}.*`, isInput, type.getStringIndexType());
    }
  }

  /** Adds the overloads of a function. If the application supplies a function, it gets the parameters. */
  addSignatures(path, isInput, overloads) {
    this.add(path, isInput, 'function');
    const required = Math.min(...overloads.map(({ minArgumentCount }) => minArgumentCount));
    for (const signature of overloads) {
      this.addTypeParameters(path, signature.declaration);
      signature.parameters.forEach((parameter, index) => {
        this.addType(`${path}.(${index})`, !isInput, this.checker.getTypeOfSymbol(parameter));
        if (index >= required) this.add(`${path}.(${index})`, !isInput, 'undefined');
      });
      this.addType(`${path}.()`, isInput, signature.getReturnType());
    }
  }

  addTypeParameters(path, declaration) {
    declaration?.typeParameters?.forEach((parameter, index) => {
      this.add(`${path}.<${index}>`, true, parameter.constraint?.getText() ?? 'unknown');
      if (parameter.default) this.add(`${path}.<${index}>`, true, 'undefined');
    });
  }
}

/** @param {ts.Symbol} symbol */
function isForeign(symbol) {
  return symbol.declarations?.[0]?.getSourceFile().fileName.includes('/node_modules/');
}

/** @param {ts.Symbol} member */
function isPublic(member) {
  const modifiers = member.valueDeclaration ? ts.getCombinedModifierFlags(member.valueDeclaration) : 0;
  return !(modifiers & ts.ModifierFlags.Private) && !/^(#|__)/.test(member.name) && !isForeign(member);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  for (const [path, { isInput, types }] of publicApi(process.argv[2])) {
    console.log(path, isInput ? 'accepts' : 'is', [...types].sort().join(' | '));
  }
}
