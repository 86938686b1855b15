"""Prints kelda/errors/_reasons.py: a class for each reason in errors.proto.

Its argument is a descriptor set of that file, with comments.
"""

import runpy
import sys
import textwrap
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorSet

BASES = {"INVALID_RECORD": "ViolationError", "REVISION_MISMATCH": "RevisionError"}

# By its path, because the package imports the module that this script makes.
errors = runpy.run_path("src/kelda/v1/errors_pb2.py")
(file,) = FileDescriptorSet.FromString(Path(sys.argv[1]).read_bytes()).file
comments = {tuple(place.path): place.leading_comments for place in file.source_code_info.location}

names, classes = [], []
for index, value in enumerate(errors["ErrorReason"].DESCRIPTOR.values):
    if value.number == 0:
        continue
    reason = value.name.removeprefix("ERROR_REASON_")
    name = reason.title().replace("_", "") + "Error"
    options = value.GetOptions().Extensions[errors["error"]]
    comment = comments[file.ENUM_TYPE_FIELD_NUMBER, 0, file.enum_type[0].VALUE_FIELD_NUMBER, index]
    keys = ", ".join(f"`{key}`" for key in options.metadata)
    paragraphs = [f"{reason}.", " ".join(comment.split()), f"Advice: {options.advice}."]
    paragraphs += [f"Metadata: {keys}."] if keys else []
    doc = textwrap.indent("\n\n".join(textwrap.fill(text, 100) for text in paragraphs), "    ")
    names.append(name)
    base = BASES.get(reason, "KeldaError")
    classes.append(
        f'class {name}({base}):\n    """{doc.lstrip()}\n    """\n\n    reason = "{reason}"\n'
        f"    code = StatusCode.{options.code}\n    retryable = {options.retryable}\n"
    )

print("# Generated from errors.proto by scripts/reasons.py. DO NOT EDIT.\n")
print("from grpc import StatusCode\n")
print("from kelda.errors._base import KeldaError, RevisionError, ViolationError\n\n__all__ = [")
print("".join(f'    "{name}",\n' for name in sorted(names)) + "]\n\n")
print("\n\n".join(classes), end="")
