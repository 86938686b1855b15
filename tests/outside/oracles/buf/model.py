"""A schema of one or two files that can be changed freely, and is valid whenever it is written as .proto text."""

from collections.abc import Iterator
from dataclasses import dataclass, field

INTEGERS = [f"{kind}{bits}" for kind in ("int", "uint", "sint", "fixed", "sfixed") for bits in (32, 64)]
KEYS = [*INTEGERS, "bool", "string"]
SCALARS = [*KEYS, "bytes", "float", "double"]
FIRST_EXTENSION = 1000


@dataclass(eq=False)
class Member:
    """A field, an extension or an enum value."""

    name: str
    number: int
    # A scalar, "group", "nested" (a group's twin as a plain message), or a type.
    kind: str | Type = "int32"
    # "", "optional", "required", "repeated", "map" or "oneof NAME".
    label: str = ""
    key: str = "string"
    default: int | None = None
    json_name: str = ""
    deprecated: bool = False


@dataclass(eq=False)
class Type:
    name: str
    file: str
    is_enum: bool = False
    parent: Type | None = None
    members: list[Member] = field(default_factory=list)
    extensions: list[Member] = field(default_factory=list)
    reserved_numbers: set[int] = field(default_factory=set)
    reserved_names: set[str] = field(default_factory=set)
    joins_ranges: bool = False


@dataclass
class Schema:
    case: str
    is_proto2: bool
    # The root comes first.
    types: list[Type]
    # Of the file "root", and perhaps of "library".
    packages: dict[str, str]

    def full_name(self, declared: Type) -> str:
        scope = self.full_name(declared.parent) if declared.parent else f"{self.case}.{self.packages[declared.file]}"
        return f"{scope}.{declared.name}"

    def extensions(self, declared: Type) -> list[Member]:
        return declared.extensions if self.is_proto2 else []

    def reached(self) -> dict[str, Type]:
        found = self.types[:1]
        for declared in found:
            for member in declared.members + self.extensions(declared):
                if isinstance(member.kind, Type) and member.kind not in found:
                    found.append(member.kind)
        return {self.full_name(declared): declared for declared in found}

    def lines(self, file: str) -> Iterator[tuple[str, str]]:
        """The lines of a file, each after the full name of the type that it belongs to."""
        yield "", f'syntax = "proto{2 if self.is_proto2 else 3}";'
        yield "", f"package {self.case}.{self.packages[file]};"
        if file == "root" and "library" in self.packages:
            yield "", f'import "{self.case}/library.proto";'
        yield from self._scope(file, None)

    def text(self, file: str) -> str:
        return "".join(f"{line}\n" for _, line in self.lines(file))

    def _scope(self, file: str, parent: Type | None) -> Iterator[tuple[str, str]]:
        for declared in self.types:
            if declared.file != file or declared.parent is not parent:
                continue
            name = self.full_name(declared)
            body = _enum(declared) if declared.is_enum else self._message(declared)
            yield from ((name, line) for line in [*body, *_reserved(declared)])
            yield from self._scope(file, declared)
            yield name, "}"
            for member in self.extensions(declared):
                yield name, f"extend .{name} {{ {self._field(member)} }}"

    def _message(self, declared: Type) -> Iterator[str]:
        yield f"message {declared.name} {{"
        if self.is_proto2:
            yield f"extensions {FIRST_EXTENSION} to max;"
        oneofs: dict[str, list[str]] = {}
        for member in declared.members:
            if member.kind in ("group", "nested") and not self._is_group(member):
                yield f"message {member.name.capitalize()} {{}}"
            if member.label.startswith("oneof"):
                oneofs.setdefault(member.label, []).append(self._field(member))
            else:
                yield self._field(member)
        yield from (f"{head} {{ {' '.join(fields)} }}" for head, fields in oneofs.items())

    def _is_group(self, member: Member) -> bool:
        return member.kind == "group" and self.is_proto2 and member.label != "map"

    def _field(self, member: Member) -> str:
        label = member.label if member.label in ("optional", "repeated") else ""
        if self.is_proto2 and member.label in ("", "required"):
            label = member.label or "optional"
        if self._is_group(member):
            return f"{label} group {member.name.capitalize()} = {member.number} {{}}"
        if isinstance(member.kind, Type):
            kind = f".{self.full_name(member.kind)}"
        else:
            kind = member.kind if member.kind in SCALARS else member.name.capitalize()
        if member.label == "map":
            kind = f"map<{member.key}, {kind}>"
        options = ["deprecated = true"] if member.deprecated else []
        if member.json_name:
            options.append(f'json_name = "{member.json_name}"')
        if self.is_proto2 and (default := _default(member)):
            options.append(f"default = {default}")
        return f"{label} {kind} {member.name} = {member.number}" + (f" [{', '.join(options)}];" if options else ";")


def _default(member: Member) -> str | None:
    kind, value = member.kind, member.default
    if value is None or member.label in ("repeated", "map") or kind in ("group", "nested"):
        return None
    if isinstance(kind, Type):
        return kind.members[value % len(kind.members)].name if kind.is_enum else None
    if kind in ("string", "bytes"):
        return f'"{"1" * value}"'
    if kind in ("float", "double"):
        return ["0", "1", "0.1", "nan"][value]
    return str(value > 0).lower() if kind == "bool" else str(value)


def _enum(declared: Type) -> Iterator[str]:
    yield f"enum {declared.name} {{"
    if len({member.number for member in declared.members}) < len(declared.members):
        yield "option allow_alias = true;"
    yield from (f"{member.name} = {member.number};" for member in declared.members)


def _reserved(declared: Type) -> Iterator[str]:
    ranges: list[list[int]] = []
    for number in sorted(declared.reserved_numbers - {member.number for member in declared.members}):
        if declared.joins_ranges and ranges and ranges[-1][1] == number - 1:
            ranges[-1][1] = number
        else:
            ranges.append([number, number])
    yield from (f"reserved {first} to {last};" for first, last in ranges)
    names = declared.reserved_names - {member.name for member in declared.members}
    yield from (f'reserved "{name}";' for name in sorted(names))
