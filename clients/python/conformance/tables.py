"""The driver's ops for tables."""

import asyncio
from base64 import b64decode
from collections.abc import AsyncIterator

from forms import Json, decode, encode, headers_of, options, show_record

import kelda


def show_entry(entry: kelda.Entry) -> Json:
    return {**show_record(entry), "revision": entry.revision, "expired": entry.expired}


class Tables:
    def __init__(self) -> None:
        self._client = kelda.Client()
        self._tables: dict[str, kelda.Table] = {}
        self._watches: dict[str, AsyncIterator[kelda.Entry | kelda.Current]] = {}
        self._events: dict[str, asyncio.Future[kelda.Entry | kelda.Current]] = {}

    async def kv_get(self, request: Json) -> Json:
        entry = await self._client.kv(request["topic"]).get(b64decode(request["key"]))
        return {"entry": entry and show_entry(entry)}

    async def kv_put(self, request: Json) -> Json:
        revision = await self._client.kv(request["topic"]).put(
            b64decode(request["key"]),
            b64decode(request["value"]),
            headers=headers_of(request),
            ttl_ms=request.get("ttl_ms"),
            **options(request, "if_revision", "if_absent", "if_present"),
        )
        return {"revision": revision}

    async def kv_delete(self, request: Json) -> Json:
        keys, given = self._client.kv(request["topic"]), options(request, "if_revision", "if_present")
        return {"revision": await keys.delete(b64decode(request["key"]), **given)}

    async def kv_list(self, request: Json) -> Json:
        entries = self._client.kv(request["topic"]).list(decode(request.get("prefix")) or b"")
        return {"entries": [show_entry(it) async for it in entries]}

    async def kv_revisions(self, request: Json) -> Json:
        entries = self._client.kv(request["topic"]).revisions(b64decode(request["key"]), request.get("after"))
        return {"entries": [show_entry(it) async for it in entries]}

    async def watch(self, request: Json) -> None:
        key, prefix = decode(request.get("key")), decode(request.get("prefix"))
        self._watches[request["name"]] = self._client.kv(request["topic"]).watch(key, prefix=prefix)

    async def watch_next(self, request: Json) -> Json:
        if (name := request["name"]) not in self._watches:
            return {}
        waiting = self._events[name] = asyncio.ensure_future(anext(self._watches[name]))
        await asyncio.wait([waiting])
        if waiting.cancelled():
            return {}
        event = waiting.result()
        return {"entry": show_entry(event)} if isinstance(event, kelda.Entry) else {"current": True}

    async def table(self, request: Json) -> None:
        self._tables[request["name"]] = await self._client.table(request["topic"])

    async def table_sync(self, request: Json) -> None:
        await self._tables[request["name"]].sync()

    async def table_state(self, request: Json) -> Json:
        table, key = self._tables[request["name"]], decode(request.get("key"))
        record = None if key is None else table.get(key)
        return {
            "current": table.is_current,
            "size": len(table),
            "entries": [show_record(it) for it in table],
            "value": record and encode(record.value),
        }

    async def compact_topic(self, request: Json) -> None:
        await self._client.admin.compact_topic(request["topic"])

    async def describe_table(self, request: Json) -> Json:
        partitions = await self._client.admin.describe_table(request["topic"])
        names = "compacting", "compacted_offset", "tombstone_horizon"
        return {"partitions": [{name: getattr(it, name) for name in names} for it in partitions]}

    def _close_watch(self, name: str) -> None:
        del self._watches[name]
        if name in self._events:
            self._events.pop(name).cancel()
