"""Prints Rust code that uses each public item of warlock-client that is not deprecated.

Usage: rust_api.py DIRECTORY, where DIRECTORY has the JSON output of rustdoc.
Each line is the name of an item, a tab, and code that compiles only while the item is compatible.
"""

import json
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any

UNPROMISED_TRAITS = {"Drop", "Freeze", "StructuralPartialEq", "UnsafeUnpin", "TrivialClone"}


def variant(value: Json) -> tuple[str, Json]:
    """Splits an enum of rustdoc into its tag and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    """The public items of one crate."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.document = json.loads((directory / f"{name}.json").read_text())
        self.public: dict[str, Json] = {}
        self.self_type = "Self"
        self.walk(self.item(self.document["root"]), name)
        self.paths = {item["id"]: path for path, item in reversed(self.public.items()) if item}

    def item(self, item_id: int) -> Json:
        return self.document["index"].get(str(item_id))

    def walk(self, module: Json, path: str) -> None:
        for item in map(self.item, module["inner"]["module"]["items"]):
            kind, inner = variant(item["inner"])
            name = inner["name"] if kind == "use" else item["name"]
            target = self.item(inner["id"]) if kind == "use" else item
            if target and "module" in target["inner"]:
                self.walk(target, f"{path}::{name}")
            elif not item["deprecation"] and not (target and target["deprecation"]):
                self.public[f"{path}::{name}"] = target

    def path(self, path: Json) -> str:
        name = self.paths.get(path["id"])
        if name is None:
            # rustdoc gives the place of definition, which is usually private.
            first, *modules, last = self.document["paths"][str(path["id"])]["path"]
            is_std = first in ("std", "core", "alloc")
            name = f"std::{modules[0]}::{last}" if is_std else f"{first}::{last}"
        kind, arguments = variant(path["args"] or "none")
        if kind == "parenthesized":
            output = self.type(arguments["output"]) if arguments["output"] else "()"
            return f"{name}({', '.join(map(self.type, arguments['inputs']))}) -> {output}"
        if kind == "none":
            return name
        parts = [it.get("lifetime") or self.type(it["type"]) for it in arguments["args"]]
        for constraint in arguments["constraints"]:
            how, what = variant(constraint["binding"])
            value = (
                f" = {self.type(what['type'])}" if how == "equality" else f": {self.bounds(what)}"
            )
            parts.append(constraint["name"] + value)
        return name + angled(parts)

    def type(self, value: Json) -> str:
        kind, inner = variant(value)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "primitive" | "generic":
                return self.self_type if inner == "Self" else inner
            case "borrowed_ref":
                mutable = "mut " if inner["is_mutable"] else ""
                return f"&{inner['lifetime'] or ''} {mutable}{self.type(inner['type'])}"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "tuple":
                return f"({''.join(self.type(it) + ',' for it in inner)})"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return f"(dyn {' + '.join(self.path(it['trait']) for it in inner['traits'])})"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
        raise SystemExit(f"rust_api.py cannot print a type of the kind {kind}: add it")

    def bounds(self, bounds: Json) -> str:
        parts = []
        for kind, bound in map(variant, bounds):
            if kind == "trait_bound":
                parts.append(
                    ("?" if bound["modifier"] == "maybe" else "") + self.path(bound["trait"])
                )
            elif kind == "outlives":
                parts.append(bound)
        return " + ".join(parts)

    def generics(self, *lists: Json) -> tuple[str, str]:
        """The declaration of these generic parameters, and their `where` clause."""
        lifetimes, others, clauses = [], [], []
        for generics in lists:
            for parameter in generics["params"]:
                kind, inner = variant(parameter["kind"])
                if kind == "lifetime":
                    lifetimes.append(parameter["name"])
                elif kind == "const":
                    others.append(f"const {parameter['name']}: {self.type(inner['type'])}")
                elif not inner["is_synthetic"]:
                    others.append(f"{parameter['name']}: {self.bounds(inner['bounds'])}")
            for _, clause in map(variant, generics["where_predicates"]):
                clauses.append(f"{self.type(clause['type'])}: {self.bounds(clause['bounds'])}")
        return angled(lifetimes + others), f"where {', '.join(clauses)}" if clauses else ""

    def call(self, path: str, function: Json, *outer: Json) -> str:
        """A function with the same parameters that calls `path` and checks the result type."""
        declared, clause = self.generics(*outer, function["generics"])
        types = [self.type(it) for _, it in function["sig"]["inputs"]]
        parameters = ", ".join(f"a{index}: {it}" for index, it in enumerate(types))
        named = [
            it["name"]
            for it in function["generics"]["params"]
            if not it["kind"].get("type", {"is_synthetic": "lifetime" in it["kind"]})[
                "is_synthetic"
            ]
        ]
        arguments = ", ".join(f"a{index}" for index in range(len(types)))
        call = f"{path}{'::' if named else ''}{angled(named)}({arguments})"
        prefix = "const " if function["header"]["is_const"] else ""
        if function["header"]["is_async"]:
            prefix, call = "async ", f"{call}.await"
        output = self.type(function["sig"]["output"]) if function["sig"]["output"] else "()"
        body = f"let result: {'_' if 'impl ' in output else output} = {call};"
        return (
            f"{prefix}fn f{declared}({parameters}) {clause} {{ {body} std::mem::forget(result) }}"
        )

    def fields(self, ids: list[int]) -> list[tuple[str, str]]:
        items = [self.item(it) for it in ids if it is not None]
        return [(it["name"], self.type(it["inner"]["struct_field"])) for it in items]

    def constructor(self, path: str, fields: list[tuple[str, str]], declared: str) -> str:
        parameters = ", ".join(f"a{name}: {it}" for name, it in fields)
        values = ", ".join(f"{name}: a{name}" for name, _ in fields)
        return f"fn f{declared}({parameters}) {{ let _ = {path} {{ {values} }}; }}"

    def shape(self, path: str, item: Json) -> Iterator[tuple[str, str]]:
        """Uses the fields of a struct or the variants of an enum."""
        kind, inner = variant(item["inner"])
        declared, _ = self.generics(inner["generics"])
        whole = path + angled([it["name"] for it in inner["generics"]["params"]])
        self.self_type = whole
        is_exhaustive = "non_exhaustive" not in item["attrs"]
        if kind == "struct":
            form, content = variant(inner["kind"])
            ids = content["fields"] if form == "plain" else content or []
            for name, it in self.fields(ids):
                yield (
                    f"{path}.{name}",
                    f"fn f{declared}(a: &{whole}) {{ let _: &{it} = &a.{name}; }}",
                )
            is_hidden = None in ids or (form == "plain" and content["has_stripped_fields"])
            if is_exhaustive and not is_hidden:
                yield f"{path} literal", self.constructor(path, self.fields(ids), declared)
            return
        arms = ""
        for case in map(self.item, inner["variants"]):
            form, content = variant(case["inner"]["variant"]["kind"])
            fields = self.fields(content["fields"] if form == "struct" else content or [])
            name = f"{path}::{case['name']}"
            yield name, self.constructor(name, fields, declared)
            arms += f"{name} {{ .. }} => {{}} "
        if is_exhaustive:
            yield f"{path} match", f"fn f{declared}(a: {whole}) {{ match a {{ {arms}}} }}"

    def implementation(self, path: str, block: Json) -> Iterator[tuple[str, str]]:
        """Uses the methods and constants of an `impl` block, or the trait that it implements."""
        if block["blanket_impl"] or block["is_negative"]:
            return
        # A public type also lists its conversions into types that are not exported.
        target = block["for"].get("resolved_path")
        is_own = target and self.document["paths"][str(target["id"])]["crate_id"] == 0
        if is_own and target["id"] not in self.paths:
            return
        self.self_type = self.type(block["for"])
        if block["trait"]:
            if block["trait"]["path"].split("::")[-1] not in UNPROMISED_TRAITS:
                declared, clause = self.generics(block["generics"])
                trait = self.path(block["trait"])
                # A supertrait makes the compiler prove the bound, with its generic parameters.
                names = angled([it["name"] for it in block["generics"]["params"]])
                check = f"trait Is{declared}: {trait} {clause} {{}} "
                check += f"impl{declared} Is{names} for {self.self_type} {clause} {{}}"
                yield f"impl {trait} for {self.self_type}", check
            return
        for member in map(self.item, block["items"]):
            if member["deprecation"]:
                continue
            kind, inner = variant(member["inner"])
            name, callee = f"{path}::{member['name']}", f"<{self.self_type}>::{member['name']}"
            if kind == "function":
                yield name, self.call(callee, inner, block["generics"])
            else:
                yield name, f"fn f() {{ let _: {self.type(inner['type'])} = {callee}; }}"

    def trait(self, path: str, inner: Json) -> str:
        """Implements a trait with only the items that it requires."""
        self.self_type = "Self"
        body = ""
        for member in map(self.item, inner["items"]):
            kind, function = variant(member["inner"])
            if kind != "function":
                return f"fn f<X: {path}>() {{}}"
            if not function["has_body"]:
                declared, clause = self.generics(function["generics"])
                inputs = function["sig"]["inputs"]
                parameters = ", ".join(f"{name}: {self.type(it)}" for name, it in inputs)
                output = self.type(function["sig"]["output"] or {"tuple": []})
                body += f"fn {member['name']}{declared}({parameters}) -> {output} {clause} "
                body += "{ loop {} } "
        return f"#[derive(Clone, Debug)] struct X; impl {path} for X {{ {body}}}"

    def uses(self, paths: Iterable[str]) -> Iterator[tuple[str, str]]:
        for path in paths:
            item = self.public[path]
            kind, inner = variant(item["inner"] if item else "foreign")
            if kind == "function":
                yield path, self.call(path, inner)
            elif kind == "constant":
                yield path, f"const _: {self.type(inner['type'])} = {path};"
            elif kind == "type_alias":
                yield path, f"fn f(a: {path}) -> {self.type(inner['type'])} {{ a }}"
            elif kind == "trait":
                yield path, self.trait(path, inner)
            else:
                yield path, f"use {path};"
            if kind in ("struct", "enum"):
                yield from self.shape(path, item)
            has_blocks = kind in ("struct", "enum", "trait")
            blocks = inner.get("impls", inner.get("implementations", [])) if has_blocks else []
            for block in blocks:
                yield from self.implementation(path, self.item(block)["inner"]["impl"])


def main() -> None:
    client, resp = (Crate(name, Path(sys.argv[1])) for name in ["warlock_client", "warlock_resp"])
    # Of warlock-resp, only the types that the client exports are promised.
    exported = (path for path, item in client.public.items() if not item)
    foreign = [path.replace(client.name, resp.name) for path in exported]
    uses = dict([*client.uses(client.public), *resp.uses(foreign)])
    for name, code in sorted(uses.items()):
        print(f"{name}\t{code}")


if __name__ == "__main__":
    main()
