"""A FastAPI service that takes orders over HTTP and ships them from a queue.

Run `uvicorn --app-dir examples fastapi_orders:app`. At SIGTERM, uvicorn finishes its requests and leaves the
lifespan: the worker finishes its orders and leaves, and then the producer sends what it has.

The client takes its address and credentials from KELDA_SERVER, KELDA_CA_FILE and KELDA_TOKEN_FILE. While a
grant is missing, requests fail or orders wait; both go on when it is back.
"""

import asyncio
import logging
import os
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, ValidationError

import kelda

TOPIC = os.environ.get("ORDERS_TOPIC", "python-orders")
REJOIN_SECONDS = 2


class Order(BaseModel):
    """The body of a request, and the value of a record."""

    customer: str
    item: str


shipped: deque[Order] = deque(maxlen=100)


async def ship(record: kelda.Record) -> None:
    try:
        order = Order.model_validate_json(record.value or b"")
    except ValidationError as error:
        raise kelda.RejectError("the record is no order") from error
    shipped.append(order)
    print(f"shipped {order.item} to {order.customer}", flush=True)


async def work(client: kelda.Client) -> None:
    """A running member outlasts outages and a removed grant. This joins again after a final error."""
    while True:
        worker = client.member(ship, group=f"{TOPIC}-ship", topics=TOPIC, mode="queue_by_key", concurrency=8)
        try:
            async with worker:
                await worker.wait()
        except kelda.KeldaError as error:
            logging.warning("no orders are shipped: %s", error)
        await asyncio.sleep(REJOIN_SECONDS)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with kelda.Client.from_env() as client:
        # In production, an administrator creates the topic, and the service may not.
        with suppress(kelda.errors.PermissionDeniedError):
            await client.admin.create_topic(TOPIC, partitions=3, if_not_exists=True)
        async with client.producer(TOPIC) as app.state.producer:
            working = asyncio.create_task(work(client))
            try:
                yield
            finally:
                working.cancel()
                await asyncio.wait([working])
    print("closed", flush=True)


app = FastAPI(lifespan=lifespan)


@app.post("/orders", status_code=202)
async def place_order(order: Order, request: Request) -> dict[str, int]:
    producer: kelda.Producer = request.app.state.producer
    delivery = await producer.send(order.model_dump_json().encode(), key=order.customer.encode())
    receipt = await delivery
    return {"partition": receipt.partition, "offset": receipt.offset}


@app.get("/shipped")
async def list_shipped() -> list[Order]:
    return list(shipped)


@app.exception_handler(kelda.KeldaError)
async def explain(_request: Request, error: kelda.KeldaError) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, status_code=503 if error.retryable else 500)
