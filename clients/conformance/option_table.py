"""The table of options by language. Its copy in clients/README.md is what the scenario `defaults` expects."""

from pathlib import Path

README = Path(__file__).resolve().parents[1] / "README.md"

# Each option, and a scenario that fails unless it takes effect.
OPTIONS = {
    "timeout_ms": "deadline",
    "linger_ms": "close-while-busy",
    "batch_bytes": "options",
    "buffer_bytes": "back-pressure",
    "delivery_timeout_ms": "deadline",
    "concurrency": "lease-extension",
    "prefetch_records": "extension-limit",
    "extension_limit_ms": "extension-limit",
    "session_timeout_ms": "options",
    "processing_timeout_ms": "options",
    "revoke_timeout_ms": "options",
    "instance_id": "options",
    "lease_ms": "lease-extension",
    "attempts_max": "poison-record",
    "retry_delay_ms": "options",
    "text, JSON and protobuf values": "typed-values",
    "batch handler": "batch-handler",
    "nack with a delay": "nack-with-delay",
    "assign and revoke callbacks": "revoke-signal",
    "epoch and stop signal": "revoke-signal",
    "test fixture": "test-fixture",
    "schema calls": "schemas",
    "filter": "filters",
    "client from the environment": "environment",
    "delay of a record": "scheduling",
    "idempotency key": "append",
    "expected offset": "append",
    "skip damaged records": "damaged-records",
    "create unless it exists": "create-unless-exists",
    "follow the declared filter": "declared-filter",
}


def column(defaults: dict[str, int]) -> dict[str, str]:
    """The cells of a language that has all options."""
    return {option: f"{defaults[option]:,}" if option in defaults else "yes" for option in OPTIONS}


def documented(language: str) -> dict[str, str]:
    """The column of a language in the README. A new language must match the first one."""
    text = README.read_text("utf-8").partition("<!-- options: begin -->")[2].partition("<!-- options: end -->")[0]
    head, _, *body = ([cell.strip() for cell in line.strip("|").split("|")] for line in text.strip().splitlines())
    index = head.index(language) if language in head else 1
    return {row[0]: row[index] for row in body}


def rows(defaults: dict[str, dict[str, int]], failures: dict[str, list[str]]) -> list[list[str]]:
    """The head, and a row for each option whose scenario has run."""
    columns = {language: column(found) for language, found in defaults.items()}
    return [["option", *columns]] + [
        [option, *("FAIL" if language in failures[proof] else cells[option] for language, cells in columns.items())]
        for option, proof in OPTIONS.items()
        if proof in failures
    ]
