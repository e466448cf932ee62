/* `p2p-core/script`: what a script gets from the service that it runs as. */
import type { ServiceRuntime } from './sdk/service-runtime.ts'
import { SCRIPT_RUNTIME } from './sdk/symbols.ts'

const runtime = (globalThis as { [SCRIPT_RUNTIME]?: ServiceRuntime })[SCRIPT_RUNTIME]
if (!runtime) throw new Error('p2p-core/script works only in a script. Run it with: p2p exec SERVICE --script FILE')

/** Calls methods and queues tasks, as the service does. */
export const proxy: ServiceRuntime['proxy'] = runtime.proxy
/** A script cannot subscribe, because it would take events away from the service. */
export const events: Pick<ServiceRuntime['events'], 'publish'> = {
  publish: runtime.events.publish.bind(runtime.events),
}
/** Reads, signals and cancels tasks. */
export const tasks: ServiceRuntime['tasks'] = runtime.tasks
export const config: ServiceRuntime['config'] = runtime.config
export const secrets: ServiceRuntime['secrets'] = runtime.secrets
export const dataDirectory: string = runtime.dataDirectory
