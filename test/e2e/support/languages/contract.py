"""The Python side of test/e2e/service/languages.test.ts. contract.ts has the same methods."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, Optional, TypedDict

from layers.service import BaseService, CallError, ServiceError, current_call, service_method


class Size(enum.Enum):
    SMALL = "small"
    LARGE = "large"


class Line(TypedDict):
    item: str
    count: int


@dataclass
class Order:
    id: int
    price: float
    size: Size
    state: Literal["open", "paid"]
    placed: datetime
    note: Optional[str]
    lines: list[Line]
    labels: dict[str, bool]
    parts: list[Order] = field(default_factory=list)
    channel: str = "web"


class Run(BaseService):
    async def initialize(self) -> None:
        self.marks: dict[str, Any] = {}
        self.events.subscribe(f"to.{self.service_name}", lambda data: self.note(data["key"], data["value"]))

    def note(self, key: str, value: Any) -> None:
        self.marks[key] = value
        self.logger.info("marked %s", key)

    @service_method
    async def marked(self, key: str):
        return self.marks[key]

    @service_method
    async def echo(self, value):
        return value

    @service_method
    def order(self, order: Order) -> Order:
        assert isinstance(order.placed, datetime) and isinstance(order.size, Size) and isinstance(order.price, float)
        assert all(isinstance(part, Order) for part in order.parts)
        return order

    @service_method
    async def integer(self, value: int) -> str:
        return str(value)

    @service_method
    async def parse(self, digits: str):
        return {"value": int(digits)}

    @service_method
    async def refuse(self, reason: str, message: str, details: dict):
        raise ServiceError(reason, message, details)

    @service_method
    async def crash(self, text: str):
        raise ValueError(text)  # throws

    @service_method
    async def wait(self, key: str):
        self.note(f"{key} started", None)
        try:
            await asyncio.Event().wait()
        finally:
            self.note(f"{key} cancelled", None)

    @service_method
    async def count(self, key: str, items: list, endless: bool = False) -> AsyncIterator[Any]:
        try:
            for item in items:
                yield item
            while endless:
                yield None
        finally:
            self.note(f"{key} closed", None)

    @service_method
    async def context(self):
        call = current_call()
        return {"traceId": call.trace_id, "service": call.caller.get("service"), "subject": call.subject}

    @service_method
    async def announce(self, to: str, key: str, value):
        await self.events.publish(f"to.{to}", {"key": key, "value": value})

    @service_method
    async def relay(self, to: str, method: str, params: dict, timeoutMs: Optional[int] = None):
        proxy = self.proxy(timeout=timeoutMs and timeoutMs / 1000)
        try:
            return {"value": await proxy[to][method](**params)}
        except CallError as error:
            return {"error": {"code": error.code, "message": str(error), "details": error.details}}

    @service_method
    async def read(self, to: str, params: dict, count: int):
        items = []
        stream = await self.proxy[to].count(**params)
        async for item in stream:
            items.append(item)
            if len(items) == count:
                break
        return items

    @service_method
    async def forward(self, to: str, method: str, params: dict):
        return await self.proxy[to][method](**params)

    @service_method
    async def send_integer(self, to: str, digits: str):
        return await self.proxy[to].integer(value=int(digits))
