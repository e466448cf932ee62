"""The Python side of probe.ts. The test replaces NAME."""

import array, asyncio, collections, dataclasses, datetime, decimal, enum, fractions, pathlib, re, types, uuid
from layers.service import BaseService, current_task, service_method


class Size(enum.Enum):
    SMALL = "small"


@dataclasses.dataclass
class Box:
    content: object


@dataclasses.dataclass
class Heard:
    id: str
    value: object = None


def cycle():
    loop = {}
    loop["self"] = loop
    return loop


def nested(levels):
    value = []
    for _ in range(levels):
        value = [value]
    return value


def report(value):
    return {"arrived": f"bytes {value.hex()}" if isinstance(value, bytes) else value}


class Run(BaseService):
    async def initialize(self):
        self.slots = collections.defaultdict(asyncio.get_running_loop().create_future)
        self.events.subscribe("subscribe.NAME", self.on_event)

    async def on_event(self, data: Heard):
        await self.hear(data.id, data.value)

    @service_method(public=True, timeout=120)
    async def send(self, orders):
        outcomes = await asyncio.gather(*(self.send_one(**order) for order in orders), return_exceptions=True)
        return [{"error": str(it)} if isinstance(it, Exception) else it for it in outcomes]

    async def send_one(self, to, way, source, id):
        other = self.proxy[to]

        async def run(name, **params):
            return await self.tasks.result((await other.later[name](**params))["task"])

        if way == "parameter":
            return await other.show(value=eval(source))
        if way == "result":
            return report(await other.make(source=source))
        if way == "item":
            return [report(item) async for item in await other.stream(source=source)][0]
        if way == "task":
            return await run("show", value=eval(source))
        if way == "task result":
            return report(await run("make", source=source))
        if way in ("step", "progress"):
            return await run(way, source=source)
        if way == "signal":
            task = (await other.later.wait())["task"]
            await self.tasks.signal(task, "go", {"value": eval(source)})
            return await self.tasks.result(task)

        await self.events.publish(f"{way}.{to}", {"id": id, "value": eval(source)})
        return await other.heard(id=id)

    @service_method
    async def show(self, value=None):
        return report(value)

    @service_method
    async def make(self, source):
        return eval(source)

    @service_method
    async def stream(self, source):
        yield eval(source)

    @service_method
    async def step(self, source):
        return report(await current_task().step("a", lambda: eval(source)))

    @service_method
    async def progress(self, source):
        task = current_task()
        try:
            task.progress(eval(source))
        except Exception as error:
            return {"error": str(error)}
        while "progress" not in (info := await self.tasks.get(task.id)):
            pass
        return report(info["progress"])

    @service_method
    async def wait(self):
        return report((await current_task().wait_for("go")).get("value"))

    @service_method(on="on.NAME")
    async def hear(self, id, value=None):
        self.slots[id].set_result(report(value))

    @service_method(timeout=120)
    async def heard(self, id):
        return await self.slots[id]
