"""Makes a schema from a seed, and changes it in one to three places."""

import copy
import itertools
import random

from model import FIRST_EXTENSION, KEYS, SCALARS, Member, Schema, Type

LABELS = ["", "", "optional", "required", "repeated", "map", "oneof first", "oneof second"]


def pair(seed: int) -> tuple[Schema, Schema]:
    """Two versions whose texts differ."""
    mutator = Mutator(seed)
    old, new = copy.deepcopy(mutator.schema), mutator.schema
    while all(old.text(file) == new.text(file) for file in old.packages):
        for _ in range(mutator.random.choice([1, 1, 2, 3])):
            mutator.mutate()
    return old, new


class Mutator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.serial = itertools.count(10)
        root = Type("Root", "root")
        others = [Type("Inner", "root", parent=root), Type("Item", "library")]
        others += [Type("State", "root", is_enum=True), Type("Unit", "library", is_enum=True)]
        # Most schemas are small, since buf's time grows with their size.
        chosen = self.random.sample(others, self.random.choice([0, 0, 1, 1, 1, 2, 3]))
        types = [root, *(other for other in others if other in chosen)]
        files = sorted({declared.file for declared in types})
        self.schema = Schema(f"case{seed}", self.chance(0.4), types, {file: file for file in files})
        for declared in types:
            if declared.is_enum:
                declared.members.append(Member(f"{declared.name.upper()}_ZERO", 0))
            for _ in range(2):
                self.add(declared)
            if self.chance(0.4):
                self.reserve(declared)
            if not declared.is_enum and self.chance(0.4):
                self.extend(declared)
            if declared is not root and self.chance(0.85):
                owner = others[1] if declared.name == "Unit" and others[1] in chosen else root
                self.add(owner)
                owner.members[-1].kind = declared

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def mutate(self) -> None:
        declared = self.random.choice(self.schema.types + self.schema.types[:1])
        changes = [self.add, self.delete, self.delete, self.rename, self.renumber, self.reorder]
        changes += [self.reserve, self.unreserve, self.move, self.change_file]
        if not declared.is_enum:
            changes += [self.retype, self.retype, self.relabel, self.relabel, self.set_option, self.set_option]
            changes += [self.extend]
        (self.random.choice(changes) if len(declared.members) > 1 else self.add)(declared)

    def kind(self, owner: Type) -> str | Type:
        if self.chance(0.75):
            return self.random.choice([*SCALARS, "group", "nested"])
        return self.random.choice([other for other in self.schema.types if owner.file in ("root", other.file)])

    def movable(self, declared: Type) -> list[Member]:
        """proto3 and maps need an enum to start with 0."""
        return declared.members[declared.is_enum :]

    def add(self, declared: Type) -> None:
        number = next(self.serial)
        member = Member(f"name_x{number}", number)
        if not declared.is_enum:
            member.kind, member.label = self.kind(declared), self.random.choice(LABELS)
            member.default = self.random.choice([None, None, None, 0, 1, 2, 3])
        elif self.chance(0.4):
            member.number = self.random.choice([-number, declared.members[-1].number])
        if declared.reserved_numbers and self.chance(0.3):
            member.number = min(declared.reserved_numbers)
            declared.reserved_numbers.remove(member.number)
        declared.members.append(member)

    def delete(self, declared: Type) -> None:
        member = self.random.choice(self.movable(declared))
        declared.members.remove(member)
        if self.chance(0.7):
            declared.reserved_numbers.add(member.number)
        if self.chance(0.7):
            declared.reserved_names.add(member.name)

    def rename(self, declared: Type) -> None:
        member = self.random.choice(declared.members + declared.extensions)
        if member in declared.members and self.chance(0.3):
            member.json_name = member.json_name or member.name.replace("_x", "X")
        member.name = f"name_x{next(self.serial)}"

    def renumber(self, declared: Type) -> None:
        one, other = self.random.choices(self.movable(declared), k=2)
        one.number, other.number = other.number, next(self.serial) if one is other else one.number

    def reorder(self, declared: Type) -> None:
        declared.members[declared.is_enum :] = reversed(self.movable(declared))
        declared.joins_ranges = not declared.joins_ranges

    def reserve(self, declared: Type) -> None:
        declared.reserved_numbers.update(itertools.islice(self.serial, 3))
        declared.reserved_names.add(f"gone{next(self.serial)}")
        declared.joins_ranges = self.chance(0.5)

    def unreserve(self, declared: Type) -> None:
        if declared.reserved_numbers and self.chance(0.7):
            declared.reserved_numbers.remove(self.random.choice(sorted(declared.reserved_numbers)))
        else:
            declared.reserved_names.clear()

    def move(self, declared: Type) -> None:
        root = self.schema.types[0]
        if declared.file == "root" and declared is not root and self.chance(0.7):
            declared.parent = None if declared.parent else root
        elif declared is not root or self.chance(0.1):
            declared.name += "New"

    def change_file(self, declared: Type) -> None:
        if self.chance(0.5):
            self.schema.is_proto2 = not self.schema.is_proto2
        elif declared.file != "root" or self.chance(0.1):
            self.schema.packages[declared.file] += "new"

    def retype(self, declared: Type) -> None:
        member = self.random.choice(declared.members)
        if member.label == "map" and self.chance(0.4):
            member.key = self.random.choice(KEYS)
        elif member.kind in ("group", "nested"):
            member.kind = "nested" if member.kind == "group" else "group"
        elif isinstance(member.kind, str) and self.chance(0.5):
            member.kind = self.random.choice([kind for kind in SCALARS if kind[-2:] == member.kind[-2:]])
        else:
            member.kind = self.kind(declared)

    def relabel(self, declared: Type) -> None:
        self.random.choice(declared.members).label = self.random.choice(LABELS)

    def set_option(self, declared: Type) -> None:
        member = self.random.choice(declared.members)
        if self.chance(0.6):
            member.default = self.random.choice([None, 0, 1, 2, 3])
        elif self.chance(0.6):
            member.json_name = member.name.replace("_x", self.random.choice("XY"))
        else:
            member.deprecated = not member.deprecated

    def extend(self, declared: Type) -> None:
        if not declared.extensions:
            number = next(self.serial)
            declared.extensions.append(Member(f"name_x{number}", FIRST_EXTENSION + number))
        elif self.chance(0.3):
            declared.extensions.clear()
        else:
            declared.extensions[0].kind = self.random.choice(SCALARS)
            declared.extensions[0].label = self.random.choice(["", "", "repeated"])
