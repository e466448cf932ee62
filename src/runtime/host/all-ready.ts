import { RpcError } from '../../base/errors.ts'
import { deadlineAdvice } from '../../base/services/start-advice.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'

export interface ReadyOptions {
  signal?: AbortSignal | undefined
  readyTimeoutMs?: number | undefined
}

/**
 * Waits until the instances are ready.
 * @param service its name may change meanwhile, when the code of a service folder has been loaded
 * @throws {RpcError} P2P_SERVICE_START_FAILED
 */
export async function allReady(
  clock: Clock,
  service: { readonly name: string },
  instances: readonly InstanceSupervisor[],
  { signal, readyTimeoutMs }: ReadyOptions,
): Promise<void> {
  const startFailed = (reason: string): RpcError =>
    new RpcError('P2P_SERVICE_START_FAILED', `Service ${service.name} did not become ready: ${reason}`, {
      service: service.name,
    })
  const settled = (until?: AbortSignal): Promise<(string | undefined)[]> =>
    Promise.all(instances.map((instance) => instance.settled(until)))
  const late = (): Error => {
    const reason = firstReason(instances)
    const reasonSuffix = reason === undefined ? '' : `: ${reason}`
    return startFailed(`timed out after ${readyTimeoutMs} ms${reasonSuffix}${deadlineAdvice(reason)}`)
  }
  // This timeout comes from the deployment. The start timeout of a program never ends before it.
  const failures = await (readyTimeoutMs === undefined
    ? settled(signal)
    : withDeadline(clock, readyTimeoutMs, { signal, late }, settled))
  const failure = failures.find((reason) => reason !== undefined)
  if (failure !== undefined) throw startFailed(failure)
}

/** Returns the first reason that any of the instances gives for not being ready or healthy. */
export function firstReason(instances: readonly InstanceSupervisor[]): string | undefined {
  return instances.map((instance) => instance.facts().reason).find((reason) => reason !== undefined)
}
