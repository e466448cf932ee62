import { Duplex } from 'node:stream'
import { SecretMask } from '../../../../src/base/secrets/secret-mask.ts'
import type { Clock } from '../../../../src/base/time.ts'
import type { NodePlan } from '../../../../src/deploy/model.ts'
import type { InstanceSupervisor } from '../../../../src/runtime/host/instance-supervisor.ts'
import { visitForLeader } from '../../../../src/runtime/host/pages/check-pages.ts'
import { PoolPages } from '../../../../src/runtime/host/pages/pool-pages.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import type { StubHost } from './stub-host.ts'

interface WebNeeds {
  clock: Clock
  plan: () => NodePlan | undefined
  statusOf: (spec: ServiceSpec) => number
}

/** Lets a simulated node's services answer HTTP in memory, and runs the real page check on them. */
export function servePages(host: StubHost, { clock, plan, statusOf }: WebNeeds): void {
  const pools = new Map<string, { pool: { name: string; spec: ServiceSpec }; pages: PoolPages }>()
  const original = { deploy: host.deploy.bind(host), remove: host.remove.bind(host), states: host.states.bind(host) }

  const serving = (name: string) => {
    const spec = host.specs.get(name)
    return spec?.instances ? instanceOf(() => statusOf(spec)) : undefined
  }
  const siteOf = (service: string) => {
    const site = plan()?.sites?.find((each) => each.service === service)
    return site && { ...site, generation: plan()?.assignments.find((each) => each.service === service)?.generation }
  }

  host.deploy = async (spec, options = {}) => {
    if (!pools.has(spec.name)) {
      const pool = { name: spec.name, spec }
      pools.set(spec.name, {
        pool,
        pages: new PoolPages({ clock, siteOf, serving, onChange: () => host.notify() }, pool),
      })
    }
    const { pool, pages } = pools.get(spec.name)!
    if (host.specs.get(spec.name)?.generation !== spec.generation) {
      const gate = await pages.gate(spec, false, options)
      await gate?.(instanceOf(() => statusOf(spec)))
    }

    await original.deploy(spec, options)
    pool.spec = spec
    pages.update()
    host.notify()
  }
  host.remove = (name) => {
    pools.get(name)?.pages.close()
    pools.delete(name)
    return original.remove(name)
  }
  host.states = () => original.states().map((state) => ({ ...state, pages: pools.get(state.name)?.pages.report() }))
  host.sitesChanged = () => pools.forEach(({ pages }) => pages.update())
  host.recheckPages = (name = '') => pools.get(name)?.pages.recheck() ?? 0
  host.visitPages = (request, signal) => visitForLeader({ clock, instanceOf: serving, signal }, request)
}

function instanceOf(status: () => number): InstanceSupervisor {
  const openWeb = async () =>
    new Duplex({
      read() {},
      write(chunk: Buffer, _encoding, done) {
        if (chunk.length > 0)
          this.push(`HTTP/1.1 ${status()} -\r\nContent-Type: text/plain\r\nContent-Length: 4\r\n\r\nshop`)
        done()
      },
    })
  const instance = {
    isWithheld: true,
    mask: new SecretMask([]),
    settled: async () => undefined,
    openWeb,
    servedPaths: () => [],
  }
  return instance as unknown as InstanceSupervisor
}
