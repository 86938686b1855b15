from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.message import Message

from kelda.errors._base import WrongTypeError
from kelda.v1.topic_pb2 import Schema


def to_schema(given: type[Message] | Schema | None) -> Schema | None:
    """Turns a generated class into a schema with its imports and rules."""
    if given is None or isinstance(given, Schema):
        return given
    if not (isinstance(given, type) and issubclass(given, Message)):
        raise WrongTypeError(f"schema must be a message class or a Schema, not a {type(given).__name__}")
    files = FileDescriptorSet()
    seen: set[str] = set()

    # Each implementation of protobuf has its own class for files.
    def add(file: Any) -> None:
        if file.name not in seen:
            seen.add(file.name)
            for imported in file.dependencies:
                add(imported)
            files.file.add().ParseFromString(file.serialized_pb)

    add(given.DESCRIPTOR.file)
    # Other bytes for the same type could count as a new version.
    encoded = files.SerializeToString(deterministic=True)
    return Schema(descriptor_set=encoded, message_name=given.DESCRIPTOR.full_name)
