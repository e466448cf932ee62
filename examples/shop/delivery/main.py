from dataclasses import dataclass
from datetime import date, timedelta

from layers.service import BaseService, service_method

USUAL_DAYS = 2
DAYS_BY_ITEM = {"chair": 5}


@dataclass
class Estimate:
    arrives: date


class Run(BaseService):
    """Plans deliveries"""

    @service_method(description="Returns the day on which an item would arrive", idempotent=True)
    async def estimate(self, item: str) -> Estimate:
        days = DAYS_BY_ITEM.get(item, USUAL_DAYS)
        return Estimate(arrives=date.today() + timedelta(days=days))
