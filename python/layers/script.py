"""What a script gets from the service that it runs as. See `p2p exec --script`."""

import types

from ._script_host import SERVICE
from ._threads import run_async as run_async

if not SERVICE.done():
    raise ImportError("layers.script works only in a script. Run it with: p2p exec SERVICE --script FILE")

_service = SERVICE.result()

#: Calls methods and queues tasks, as the service does.
proxy = _service.proxy
#: A script cannot subscribe, because it would take events away from the service.
events = types.SimpleNamespace(publish=_service.events.publish)
#: Reads, signals and cancels tasks.
tasks = _service.tasks
config = _service.config
secrets = _service.secrets
data_directory = _service.data_directory
