// @ts-check
// Lists what a built package exports, one fact in a line. A later version may add facts.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

const FORMAT =
  ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;

/**
 * @param {string} directory The package, with its `dist`.
 * @returns {Promise<string[]>}
 */
export async function listExports(directory) {
  /** @type {{ exports: Record<string, string | { default: string, node: string }> }} */
  const { exports } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const entries = Object.entries(exports)
    .filter(([name]) => name !== './package.json')
    .map(([name, target]) => {
      const files = typeof target === 'string' ? { default: target, node: target } : target;
      return {
        name: join('warlock-web', name),
        code: [files.default, files.node].map((file) => join(directory, file)),
        types: join(directory, files.default.replace(/js$/, 'd.ts')),
      };
    });
  const program = ts.createProgram(
    entries.map(({ types }) => types),
    { strict: true, types: [] },
  );
  const listing = new Listing(program);
  for (const { name, code, types } of entries) {
    listing.addModule(name, types);
    // Pages and Node load different files. A value counts only if both export it.
    const [inPages, inNode] = await Promise.all(code.map((file) => import(file)));
    for (const value of Object.keys(inPages).filter((it) => it in inNode)) {
      listing.facts.add(`${name} exports ${value} at run time`);
    }
  }
  return [...listing.facts].sort();
}

class Listing {
  /** @type {Set<string>} */
  facts = new Set();
  /** @type {Set<ts.Symbol>} */
  #listed = new Set();

  /** @param {ts.Program} program */
  constructor(program) {
    this.program = program;
    this.checker = program.getTypeChecker();
  }

  /**
   * @param {string} name
   * @param {string} path
   */
  addModule(name, path) {
    const file = this.program.getSourceFile(path);
    const module = file && this.checker.getSymbolAtLocation(file);
    if (!module) throw new Error(`${path} is missing: run scripts/web.sh --build`);
    for (const symbol of this.checker.getExportsOfModule(module)) {
      this.facts.add(`${name} exports ${symbol.name}`);
      this.#addDeclaration(symbol);
    }
  }

  /** @param {ts.Symbol} named */
  #addDeclaration(named) {
    const { checker } = this;
    const symbol = named.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(named) : named;
    const node = symbol.declarations?.[0];
    if (!node || !this.#isOffered(node) || this.#listed.has(symbol)) return;
    this.#listed.add(symbol);
    const { name } = symbol;
    if (ts.isTypeAliasDeclaration(node)) {
      const variants = ts.isUnionTypeNode(node.type) ? node.type.types : [node.type];
      variants.forEach((it) => this.facts.add(`${name}: ${it.getText().replace(/\s+/g, ' ')}`));
      this.#addMentioned(node);
    } else if (ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node)) {
      this.#addMembers(`${name}.`, checker.getDeclaredTypeOfSymbol(symbol));
      const statics = checker.getTypeOfSymbol(symbol);
      this.#addMembers(`static ${name}.`, statics);
      statics.getConstructSignatures().forEach((it) => this.#addSignature(`new ${name}`, it));
    } else if (!ts.isTypeParameterDeclaration(node)) {
      this.#addValue(name, checker.getTypeOfSymbol(symbol));
    }
  }

  /**
   * @param {string} prefix
   * @param {ts.Type} type
   */
  #addMembers(prefix, type) {
    for (const member of type.getProperties()) {
      const node = member.declarations?.[0];
      if (!node || !this.#isOffered(node)) continue;
      const name = prefix + this.checker.symbolToString(member);
      if (name.includes('#')) continue;
      const mark = member.flags & ts.SymbolFlags.Optional ? '?' : '';
      this.#addValue(name + mark, this.checker.getTypeOfSymbol(member));
      this.#addMentioned(node);
    }
  }

  /**
   * @param {string} name
   * @param {ts.Type} type
   */
  #addValue(name, type) {
    const signatures = type.getCallSignatures();
    signatures.forEach((signature) => this.#addSignature(name, signature));
    if (signatures.length > 0) return;
    this.facts.add(`${name}: ${this.checker.typeToString(type, undefined, FORMAT)}`);
  }

  /**
   * @param {string} name
   * @param {ts.Signature} signature
   */
  #addSignature(name, signature) {
    const node = signature.getDeclaration();
    if (!node || !this.#isOffered(node)) return;
    const required = node.parameters.filter((it) => !it.questionToken && !it.dotDotDotToken);
    for (let count = required.length; count <= node.parameters.length; count++) {
      this.facts.add(`${name} accepts an argument count of ${count}`);
    }
    for (const [place, parameter] of node.parameters.entries()) {
      const label = `${name} ${parameter.dotDotDotToken ? 'arguments from' : 'argument'}`;
      const type = this.checker.getTypeAtLocation(parameter);
      this.#addValue(`${label} ${place + 1}`, type);
      // An argument whose type only adds optional members to another still accepts that other.
      for (const base of type.getNonNullableType().getBaseTypes() ?? []) {
        if (!this.checker.isTypeAssignableTo(base, type)) continue;
        const absent = parameter.questionToken ? ts.TypeFlags.Undefined : ts.TypeFlags.Never;
        this.#addValue(`${label} ${place + 1}`, this.checker.getNullableType(base, absent));
      }
    }
    this.#addValue(`${name} result`, signature.getReturnType());
    this.#addMentioned(node);
  }

  /**
   * Adds the types that a declaration mentions. Programs depend on them even without an export.
   * @param {ts.Node} node
   */
  #addMentioned(node) {
    const symbol = ts.isTypeReferenceNode(node) && this.checker.getSymbolAtLocation(node.typeName);
    if (symbol) this.#addDeclaration(symbol);
    node.forEachChild((child) => this.#addMentioned(child));
  }

  /** @param {ts.Declaration} node */
  #isOffered(node) {
    return (
      !this.program.isSourceFileDefaultLibrary(node.getSourceFile()) &&
      !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
      !ts.getJSDocTags(node).some((tag) => tag.tagName.text === 'internal')
    );
  }
}
