"""Moves each row of PostgreSQL's table `outbox` to Kelda exactly once, however it is stopped."""

import base64
import http.client
import json
import os
import sys
import time
import urllib.error
import urllib.request
from typing import Any

import psycopg

URL = os.environ.get("KELDA_URL", "http://127.0.0.1:8080")
# This key holds the ids of the rows that were stored last. Each outbox needs its own.
STATE_TOPIC, STATE_KEY = "outbox-state", os.environ.get("OUTBOX_NAME", "outbox")
BATCH_ROWS = 100
POLL_SECONDS = 0.2


def call(method: str, body: object) -> Any:
    headers = {"Content-Type": "application/json"}
    if token := os.environ.get("KELDA_TOKEN"):
        headers["Authorization"] = f"Bearer {token}"
    request = urllib.request.Request(f"{URL}/kelda.v1.{method}", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


def record(key: str | None, value: str) -> dict[str, str]:
    return {name: encoded(text) for name, text in (("key", key), ("value", value)) if text is not None}


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def last_stored() -> tuple[list[int], dict[str, object]]:
    """The ids of the rows that were stored last, and the condition that no others have been stored since."""
    key = {"topic": STATE_TOPIC, "key": encoded(STATE_KEY)}
    try:
        entry = call("TableService/GetKey", key)["entry"]
    except urllib.error.HTTPError as error:
        if error.code != http.client.NOT_FOUND:
            raise
        return [], {**key, "ifAbsent": True}
    return json.loads(base64.b64decode(entry["value"])), {**key, "ifRevision": entry["revision"]}


def relay_batch(database: psycopg.Connection[Any]) -> bool:
    """Returns whether there were rows."""
    stored, unchanged = last_stored()
    database.execute("DELETE FROM outbox WHERE id = ANY(%s)", [stored])
    rows = database.execute("SELECT id, topic, key, value FROM outbox ORDER BY id LIMIT %s", [BATCH_ROWS]).fetchall()
    if not rows:
        return False
    appends = [{"topic": topic, "records": [record(key, value)]} for _, topic, key, value in rows]
    state = record(STATE_KEY, json.dumps([row[0] for row in rows]))
    appends.append({"topic": STATE_TOPIC, "records": [state]})
    call("TransactionService/Transact", {"appends": appends, "conditions": [unchanged], "ordered": True})
    return True


def main() -> None:
    while True:
        try:
            with psycopg.connect(autocommit=True) as database:
                # A deletion must be durable before the next batch replaces its ids.
                database.execute("SET synchronous_commit = on")
                while True:
                    if not relay_batch(database):
                        time.sleep(POLL_SECONDS)
        except (OSError, http.client.HTTPException, psycopg.OperationalError) as error:
            # The next round reads from Kelda whether the transaction has committed.
            cause = error.read().decode() if isinstance(error, urllib.error.HTTPError) else error
            print(f"trying again after: {cause}", file=sys.stderr)
            time.sleep(1)


if __name__ == "__main__":
    main()
