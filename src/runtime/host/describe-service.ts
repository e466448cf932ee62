import { type ErrorCode, RpcError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { ServiceContract } from '../../service/definition/descriptor.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { Driver, RunSpec } from '../drivers/instance-run.ts'

/** Time limit for loading the code. Kept short because a user is waiting for the deployment. */
const DESCRIBE_MS_MAX = 10_000
const NO_PERMISSIONS = { net: false, childProcess: false, read: [], write: [] }

/**
 * Lists a service's methods and validates its configuration. The code is loaded in a separate process without permissions or secrets, which
 * exits without initialising the service.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED, P2P_SERVICE_START_FAILED
 */
export function describeService(
  { driver, clock }: { driver: Driver; clock: Clock },
  spec: ServiceSpec,
  limitMs = DESCRIBE_MS_MAX,
): Promise<ServiceContract> {
  const startError = (code: ErrorCode, reason: string): RpcError => new RpcError(code, reason, { service: spec.name })
  const contract = Promise.withResolvers<ServiceContract>()
  const runSpec: RunSpec = {
    id: `${spec.name}#0`,
    spec: { ...spec, kind: 'process', instances: 1, secrets: {}, permissions: NO_PERMISSIONS },
    processStartMs: limitMs,
    startTimeoutMs: limitMs,
    stopTimeoutMs: limitMs,
    isOnlyDescribed: true,
  }
  const run = driver.start(runSpec, {
    loaded(name) {
      if (name === spec.name) return
      throw new RpcError(
        'P2P_SERVICE_LOAD_FAILED',
        `the service is named ${name} in its code, but ${spec.name} was expected`,
      )
    },
    ready: ({ methods, configIssues }) => contract.resolve({ methods, ...(configIssues && { configIssues }) }),
    health: () => {},
    forgetResults: () => {},
    ended({ cause, reason }) {
      limit.cancel()
      contract.reject(startError(cause === 'fatal' ? 'P2P_SERVICE_LOAD_FAILED' : 'P2P_SERVICE_START_FAILED', reason))
    },
  })
  const limit = clock.after(limitMs, () => {
    contract.reject(startError('P2P_SERVICE_START_FAILED', `the code did not load within ${limitMs} ms`))
    run.kill()
  })
  return contract.promise
}
