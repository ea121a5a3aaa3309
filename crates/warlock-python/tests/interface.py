"""Lists what programs can use of the installed package, one fact in a line."""

import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterator
from importlib import metadata, resources

PACKAGE = "warlock_client"
# Classes that are not exported, but that programs get from the exported ones.
RETURNED = ["Guarded", "LossEvent", "Observer", "Pipeline"]
# Programs construct only these.
CONSTRUCTED = ["Warlock", "Change", "Reset", "Cluster"]
PUBLIC = re.compile(r"[a-z]\w*|__(a?(enter|exit|iter|next)|await|call|len)__")


def facts() -> set[str]:
    about = metadata.metadata("warlock-client")
    needs = [it for it in about.get_all("Requires-Dist", []) if "extra ==" not in it]
    found = {f"python {about['Requires-Python']}", f"needs {needs}"}
    found.update(f"has the extra {it}" for it in about.get_all("Provides-Extra", []))
    if resources.files(PACKAGE).joinpath("testing.py").is_file():
        testing = importlib.import_module(f"{PACKAGE}.testing")
        for name in testing.__all__:
            found.update(of_class(f"{PACKAGE}.testing.{name}", getattr(testing, name)))
    for plugin in metadata.distribution("warlock-client").entry_points.select(group="pytest11"):
        found.update(of_plugin(plugin))
    if resources.files(PACKAGE).joinpath("py.typed").is_file():
        found.add("has type hints")
    for path in [PACKAGE, f"{PACKAGE}.asyncio"]:
        module = importlib.import_module(path)
        for name in module.__all__:
            member = getattr(module, name)
            describe = of_class if inspect.isclass(member) else of_function
            found.update(describe(f"{path}.{name}", member))
        home = sys.modules[module.Warlock.__module__]
        for name in RETURNED:
            found.update(of_class(f"{path}.({name})", getattr(home, name)))
    errors = inspect.getmembers(importlib.import_module(f"{PACKAGE}.errors"), inspect.isclass)
    return found | {f"{PACKAGE}.errors.{name}" for name, _ in errors}


def of_plugin(plugin: metadata.EntryPoint) -> Iterator[str]:
    """Its name, as in `pytest -p no:NAME`, and its fixtures with their scopes."""
    yield f"pytest plugin {plugin.name}"
    for name, member in vars(plugin.load()).items():
        if marker := getattr(member, "_fixture_function_marker", None):
            yield f"pytest fixture {marker.name or name} has the scope {marker.scope}"


def of_class(path: str, kind: type) -> Iterator[str]:
    yield path
    if kind.__name__ in CONSTRUCTED:
        yield from of_function(path, kind)
    for position, field in enumerate(getattr(kind, "__match_args__", ())):
        yield f"{path}.{field} is field {position}"
    for base in kind.__mro__:
        is_own = base.__module__.startswith(PACKAGE)
        if is_own:
            yield from of_members(path, kind, base)
            foreign = (it for it in base.__bases__ if not it.__module__.startswith(PACKAGE))
            yield from (f"{path} is a {it.__name__}" for it in foreign if it is not object)
        if is_own and base is not kind and issubclass(base, Exception):
            yield f"{path} is a {base.__name__}"


def of_members(path: str, kind: type, base: type) -> Iterator[str]:
    for name in re.findall(r"self\.([a-z]\w*) = ", inspect.getsource(base)):
        yield f"{path}.{name}"
    for name in filter(PUBLIC.fullmatch, vars(base)):
        member = getattr(kind, name)
        is_method = inspect.isfunction(member) and not name.startswith("_")
        yield from of_function(f"{path}.{name}", member) if is_method else [f"{path}.{name}"]


def of_function(path: str, function: Callable[..., object]) -> Iterator[str]:
    parameters = [it for it in inspect.signature(function).parameters.values() if it.name != "self"]
    required = []
    for position, it in enumerate(parameters):
        if it.kind in (it.VAR_POSITIONAL, it.VAR_KEYWORD):
            yield f"{path} takes {it.kind.description} arguments"
            continue
        if it.kind != it.KEYWORD_ONLY:
            yield f"{path} takes {it.name} at {position}"
        if it.default is it.empty:
            required.append(it.name)
        else:
            yield f"{path} takes {it.name}={it.default!r}"
    awaited = " is awaited" if inspect.iscoroutinefunction(function) else ""
    yield f"{path}({', '.join(required)}){awaited}"


if __name__ == "__main__":
    print(*sorted(facts()), sep="\n")
