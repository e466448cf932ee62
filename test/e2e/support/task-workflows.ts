/* Generated workflows, and a service in each language that runs them. */
import { fc } from '../../support/fast-check.ts'
import { service } from './service-node.ts'

export type Action = { name: string } & (
  | { kind: 'step'; failures: number; isAsync: boolean; isSlow: boolean }
  /** A step that always fails, and whose error the workflow catches. */
  | { kind: 'caught'; error: 'service' | 'call' | 'other' }
  | { kind: 'sleep' }
  | { kind: 'wait'; isSignalled: boolean }
  | { kind: 'all'; branches: Action[][] }
)

const name = fc.constant('')
const LEAF: fc.Arbitrary<Action> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      name,
      kind: fc.constant('step'),
      failures: fc.constantFrom(0, 0, 1, 2),
      isAsync: fc.boolean(),
      isSlow: fc.boolean(),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ name, kind: fc.constant('caught'), error: fc.constantFrom('service', 'call', 'other') }),
  },
  { weight: 1, arbitrary: fc.record({ name, kind: fc.constant('sleep') }) },
  { weight: 1, arbitrary: fc.record({ name, kind: fc.constant('wait'), isSignalled: fc.boolean() }) },
)

function actionsOf(depth: number): fc.Arbitrary<Action[]> {
  if (depth === 0) return fc.array(LEAF, { minLength: 1, maxLength: 2 })

  const branches = fc.array(actionsOf(depth - 1), { minLength: 2, maxLength: 3 })
  const all = fc.record({ name, kind: fc.constant('all' as const), branches })
  return fc.array(fc.oneof({ weight: 2, arbitrary: LEAF }, { weight: 1, arbitrary: all }), {
    minLength: 1,
    maxLength: 3,
  })
}

function named(actions: Action[], prefix: string): Action[] {
  return actions.map((action, index) => {
    const own = `${prefix}${index}`
    if (action.kind !== 'all') return { ...action, name: own }
    return { ...action, branches: action.branches.map((branch, number) => named(branch, `${own}.${number}.`)) }
  })
}

export const WORKFLOW: fc.Arbitrary<Action[]> = actionsOf(2).map((actions) => named(actions, ''))

export function leavesOf(actions: Action[]): Action[] {
  return actions.flatMap((action) => (action.kind === 'all' ? leavesOf(action.branches.flat()) : [action]))
}

/** Returns the result that a workflow must have. */
export function resultOf(actions: Action[]): unknown[] {
  return actions.map((action) => {
    if (action.kind === 'all') return action.branches.map(resultOf)
    if (action.kind === 'step') return { step: action.name }
    if (action.kind === 'caught') return { service: 'DECLINED', call: 'REFUSED', other: 'other' }[action.error]
    return action.kind === 'wait' && action.isSignalled ? action.name : null
  })
}

export const TYPESCRIPT_WORKFLOWS = `${service(
  'ts',
  `flow: method({ description: 'x', retry: { attempts: 100, delaysMs: [0] }, handler: ({ actions }, call) => perform(actions, call) }),
  runs: method({ description: 'x', public: true, handler: ({ task }) => runs[task] ?? {} }),
  refuse: method({ description: 'x', handler() { throw new ServiceError('REFUSED', 'No') } })`,
)}
const runs = {}
async function perform(actions, call) {
  const results = []
  for (const action of actions) results.push((await act(action, call)) ?? null)
  return results
}
async function act({ kind, name, ...action }, call) {
  const { task, service } = call
  const count = () => (runs[task.id] = { ...runs[task.id], [name]: (runs[task.id]?.[name] ?? 0) + 1 })[name]
  const work = () => {
    if (count() <= action.failures) throw new Error('not yet')
    return { step: name }
  }
  const fail = () => {
    count()
    if (action.error === 'call') return service.proxy.ts.refuse()
    throw action.error === 'service' ? new ServiceError('DECLINED', 'No') : new Error('broken')
  }
  const slowly = () => new Promise((resolve) => setTimeout(resolve, 20)).then(work)
  if (kind === 'all') return Promise.all(action.branches.map((branch) => perform(branch, call)))
  if (kind === 'sleep') return task.sleep(name, 10)
  if (kind === 'wait') return task.waitFor(name, action.isSignalled ? {} : { timeoutMs: 10 })
  if (kind === 'step') return task.step(name, action.isSlow ? slowly : action.isAsync ? async () => work() : work)
  return task.step(name, fail).catch((error) => error.reason ?? error.details?.reason ?? 'other')
}`

/** The methods of a Python service. `flow_plain` has one `run_async` for each action, and `flow_own_loops` one `asyncio.run`. */
export const PYTHON_WORKFLOWS = `counts = collections.defaultdict(collections.Counter)
@service_method(retry={"attempts": 100, "delays": [0]})
async def flow_async(self, actions): return await self.perform(actions)
@service_method(retry={"attempts": 100, "delays": [0]})
def flow_plain(self, actions): return [run_async(self.act(**it)) for it in actions]
@service_method(retry={"attempts": 100, "delays": [0]})
def flow_own_loops(self, actions): return [asyncio.run(self.act(**it)) for it in actions]
@service_method(public=True)
async def runs(self, task): return dict(self.counts[task])
async def perform(self, actions): return [await self.act(**it) for it in actions]
def count(self, name):
  counts = self.counts[current_task().id]
  counts[name] += 1
  return counts[name]
async def act(self, kind, name, **action):
  task = current_task()
  def work():
    if self.count(name) <= action["failures"]: raise ValueError("not yet")
    return {"step": name}
  def plain():
    if action["isSlow"]: time.sleep(0.02)
    return work()
  async def awaiting():
    if action["isSlow"]: await asyncio.sleep(0.02)
    return work()
  def fail():
    self.count(name)
    if action["error"] == "call": return self.proxy.ts.refuse()
    raise ServiceError("DECLINED", "No") if action["error"] == "service" else KeyError("broken")
  if kind == "all": return await asyncio.gather(*map(self.perform, action["branches"]))
  if kind == "sleep": return await task.sleep(name, 0.01)
  if kind == "wait": return await task.wait_for(name, timeout=None if action["isSignalled"] else 0.01)
  if kind == "step": return await task.step(name, awaiting if action["isAsync"] else plain)
  try: await task.step(name, fail)
  except (ServiceError, CallError) as error: return error.reason
  except StepError as error: return "other" if error.name == "KeyError" else error.name`
