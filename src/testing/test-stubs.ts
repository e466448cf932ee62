import { RpcError } from '../base/errors.ts'
import { defineService, method, type ServiceDefinition, type StandaloneCall } from '../service/index.ts'

/**
 * A stub that replaces a method of another service in a test. It may return a promise or an async iterable. If it throws, the call fails with
 * that error.
 */
// The service under test chooses the parameters; each test knows their types.
// oxlint-disable-next-line typescript/no-explicit-any
export type StubMethod = (params: any, call: StandaloneCall) => unknown

/** By service, and then by method. */
export type Stubs = Readonly<Record<string, Readonly<Record<string, StubMethod>>>>

type StubName = Pick<StandaloneCall, 'service' | 'method'>

/** @throws {RpcError} P2P_RPC_METHOD_NOT_FOUND if the test has no stub for the method */
export function stubOf(stubs: Stubs, { service, method: name }: StubName): StubMethod {
  const stub = Object.hasOwn(stubs, service) ? stubs[service] : undefined
  if (stub && Object.hasOwn(stub, name)) return stub[name] as StubMethod

  const message = `The service called ${service}/${name}, but the test has no stub for it. Add one with services: { ${service}: { ${name}: () => … } }`
  throw new RpcError('P2P_RPC_METHOD_NOT_FOUND', message, { method: `${service}/${name}` })
}

/** Defines a service that runs the tasks of one stub. Each gets one attempt, because the real method's retry policy is unknown. */
export function stubService(stubs: Stubs, name: StubName): ServiceDefinition {
  const stub = method({
    description: 'Runs a stub',
    public: true,
    requiredRole: 'viewer',
    retry: { attempts: 1 },
    handler(params, { caller, subject, traceId, deadlineMs, signal }) {
      const request = { caller, subject, traceId, deadlineMs, signal }
      return stubOf(stubs, name)(params, { ...name, params, target: undefined, request })
    },
  })
  return defineService({ name: name.service, description: '', methods: { [name.method]: stub } })
}
