from typing import Any

from kelda.v1.group_service_pb2 import PreviewTrimRequest
from kelda.v1.topic_service_pb2 import DeleteRecordsRequest


def fields(message: Any) -> dict[int, object]:
    return {
        it.number: (it.name, it.type, it.has_presence, it.message_type and fields(it.message_type))
        for it in message.fields
    }


def test_the_bytes_of_a_deletion_are_those_of_its_preview() -> None:
    assert fields(PreviewTrimRequest.DESCRIPTOR) == fields(DeleteRecordsRequest.DESCRIPTOR)
