/* `p2p-core/script`: what a script gets from the service that it runs as. */
import type { ServiceRuntime } from './sdk/service-runtime.ts'
import { SCRIPT_RUNTIME } from './sdk/symbols.ts'

const runtime = (globalThis as { [SCRIPT_RUNTIME]?: ServiceRuntime })[SCRIPT_RUNTIME]

function refuse(): never {
  throw new Error('p2p-core/script works only in a script. Run it with: p2p exec SERVICE --script FILE')
}

/** Elsewhere, the module still loads, so that a test can import a script's functions. Any use of an export then fails. */
const UNAVAILABLE = new Proxy({}, { get: refuse, has: refuse, ownKeys: refuse }) as never

/** Calls methods and queues tasks, as the service does. */
export const proxy: ServiceRuntime['proxy'] = runtime?.proxy ?? UNAVAILABLE
/** A script cannot subscribe, because it would take events away from the service. */
export const events: Pick<ServiceRuntime['events'], 'publish'> = {
  publish: runtime?.events.publish.bind(runtime.events) ?? refuse,
}
/** Reads, signals and cancels tasks. */
export const tasks: ServiceRuntime['tasks'] = runtime?.tasks ?? UNAVAILABLE
export const config: ServiceRuntime['config'] = runtime?.config ?? UNAVAILABLE
export const secrets: ServiceRuntime['secrets'] = runtime?.secrets ?? UNAVAILABLE
export const dataDirectory: string = runtime?.dataDirectory ?? UNAVAILABLE
