import { hash, randomUUID } from 'node:crypto'
import type { ServiceSpec } from '../../../runtime/index.ts'
import { adminOf, type ObjectClientNeeds } from './object-client.ts'

/** Garage counts every change to an object's entry once it is committed, whichever copy received the request. */
const OBJECT_METRIC = /^\w*table_(?:internal_update_counter|size)\w*\{.*table_name="object".*$/gm

/** Returns a text that changes whenever this node's copy of a bucket does. It costs no listing. */
export async function writeMarkOf(
  { host }: ObjectClientNeeds,
  spec: ServiceSpec,
  signal: AbortSignal,
): Promise<string> {
  const admin = adminOf(host, spec, signal)
  const counters = (await admin.metrics()).match(OBJECT_METRIC)

  // A server that was built or started without metrics may always have changed.
  if (!counters) return randomUUID()

  // The counters begin again with each process.
  const { instances = [] } = host.stateOf(spec.name) ?? {}
  const runs = instances.map(({ id, startedAtMs, restarts }) => [id, startedAtMs, restarts])
  return hash('sha256', JSON.stringify([runs, counters.sort()]))
}
