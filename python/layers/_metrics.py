"""A service's own metrics. The node collects them with each heartbeat."""

from __future__ import annotations

import math
import threading
import time
from typing import Any

NAMES_MAX = 256
NAME_CHARACTERS_MAX = 128


class Metrics:
    """Values that are not numbers, and names beyond the limits, are dropped and counted."""

    def __init__(self) -> None:
        self.counters: dict[str, float] = {}
        self.gauges: dict[str, float] = {}
        self.timers: dict[str, dict[str, float]] = {}
        # A finalizer may record a metric while its thread holds the lock.
        self._lock = threading.RLock()

    def increment(self, name: str, value: float = 1) -> None:
        with self._lock:
            if self._accepts(self.counters, name, value):
                self.counters[name] = self.counters.get(name, 0) + value

    def gauge(self, name: str, value: float) -> None:
        with self._lock:
            if self._accepts(self.gauges, name, value):
                self.gauges[name] = value + 0
            else:
                self.gauges.pop(name, None)

    def timer(self, name: str, duration_ms: float) -> None:
        with self._lock:
            if not self._accepts(self.timers, name, duration_ms):
                return

            first = {"count": 0, "avg_ms": 0, "min_ms": duration_ms, "max_ms": duration_ms}
            timer = self.timers.setdefault(name, first)
            timer["count"] += 1
            timer["avg_ms"] += (duration_ms - timer["avg_ms"]) / timer["count"]
            timer["min_ms"] = min(timer["min_ms"], duration_ms)
            timer["max_ms"] = max(timer["max_ms"], duration_ms)

    def timing_context(self, name: str) -> Timing:
        """Records how long a `with` or `async with` block takes, even if it fails."""
        return Timing(self, name)

    def snapshot(self) -> dict[str, Any]:
        with self._lock:
            timers = {name: dict(timer) for name, timer in self.timers.copy().items()}
            return {"counters": dict(self.counters), "gauges": dict(self.gauges), "timers": timers}

    def _accepts(self, names: dict[str, Any], name: str, value: object) -> bool:
        if not isinstance(value, (int, float)) or not math.isfinite(value):
            dropped = "metric_values_dropped"
        elif name in names or (len(names) < NAMES_MAX and len(name) <= NAME_CHARACTERS_MAX):
            return True
        else:
            dropped = "metric_names_dropped"

        self.counters[dropped] = self.counters.get(dropped, 0) + 1
        return False


class Timing:
    def __init__(self, metrics: Metrics, name: str) -> None:
        self._metrics = metrics
        self._name = name

    def __enter__(self) -> None:
        self._started = time.monotonic()

    def __exit__(self, *_: object) -> None:
        self._metrics.timer(self._name, (time.monotonic() - self._started) * 1000)

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()
