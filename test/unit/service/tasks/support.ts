import type { TestContext } from 'node:test'
import {
  defineService,
  type MethodCall,
  type MethodOptions,
  type ServiceOptions,
  type ServiceProxy,
} from '../../../../src/service/sdk/index.ts'
import { SimulatedClock, startTestService, type TestServiceOptions } from '../../../../src/testing/index.ts'

// oxlint-disable-next-line typescript/no-explicit-any -- each test knows its parameters
export type Handler = (params: any, call: MethodCall) => unknown

interface WorkOptions extends TestServiceOptions {
  method?: Partial<MethodOptions>
  aroundCall?: ServiceOptions<never>['aroundCall']
}

/** Starts the service `jobs`, whose method `work` runs `handler`, under a simulated clock. */
export async function startWork(
  t: TestContext,
  handler: Handler,
  { method, aroundCall, ...options }: WorkOptions = {},
) {
  const clock = new SimulatedClock()
  const work = { description: '', ...method, handler }
  const source = defineService({ name: 'jobs', description: '', methods: { work }, ...(aroundCall && { aroundCall }) })
  const tested = await startTestService(t, source, { clock, ...options })

  const client = tested.client as ServiceProxy
  const queue = async (params: object = {}, later?: object): Promise<string> =>
    (await client['later'].work(params, later)).task
  return { ...tested, client, clock, queue }
}
