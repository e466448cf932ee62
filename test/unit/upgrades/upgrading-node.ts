import type { NodeIdentity, Principal } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { BundleManifest } from '../../../src/bundles/archive/bundle-manifest.ts'
import { UpgradeAgent } from '../../../src/upgrades/agent/upgrade-agent.ts'
import type { ReleaseControl } from '../../../src/upgrades/agent/release-control.ts'
import type { ReleasePointer, ReleaseVersion } from '../../../src/upgrades/agent/release-pointer.ts'
import type { NodeServices } from '../../../src/upgrades/agent/service-recovery.ts'
import type { Caller } from '../../../src/service/index.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { callMethod } from '../deploy/agent/node.ts'
import { serviceRecord, StubMembers } from '../deploy/members.ts'

export const NEW = { digest: 'b'.repeat(64), version: '4.0.1' }
export const FROM_UPGRADES: Principal = { kind: 'node', nodeId: 'c1', role: 'coordinator', service: 'upgrades' }
const WORKER: NodeIdentity = { cluster: 'test', role: 'worker', nodeId: 'w1' }

export interface Told {
  node_id: string
  version: string
  upgrade?: { key: string; state: string; reason?: string }
}

/** A worker's upgrade agent on a simulated clock. The test restarts its process manually. */
export class UpgradingNode {
  readonly clock = new SimulatedClock()
  readonly members = new StubMembers('w1', () => this.clock.wallMs())
  readonly told: Told[] = []
  readonly kept: string[][] = []
  readonly restarts: string[] = []
  pointer: ReleasePointer | undefined
  running: ReleaseVersion | null = null
  /** Errors to inject when replacing the process, or when fetching, preparing or saving a release. */
  faults: { replace?: Error; fetch?: Error; prepare?: Error; save?: Error } = {}
  /** Why a release cannot start, by its version or `installed`. */
  startProblems: Record<string, string> = {}
  manifest: Partial<BundleManifest> = { kind: 'program', service: 'p2p-core', version: NEW.version }
  services: NodeServices = { states: [], assignments: [] }
  readonly store = new MemoryStore()
  agent!: UpgradeAgent

  async start(): Promise<this> {
    this.members.set('w1', 'worker')
    this.members.set('c1', 'coordinator', { services: [serviceRecord('upgrades')] })
    this.agent = new UpgradeAgent(
      {
        clock: this.clock,
        random: new SimulatedRandom(1),
        log: silentLogger,
        membership: this.members,
        calls: { call: (_method, params) => Promise.resolve(void this.told.push(params as Told)) } as Caller,
        control: this.#control(),
        store: this.store,
        services: () => this.services,
        programs: {
          unpacked: async (digest) => {
            if (this.faults.fetch) throw this.faults.fetch
            return { folder: `/programs/${digest}`, manifest: this.manifest as BundleManifest }
          },
          keepOnly: async (wanted) => void this.kept.push([...wanted()]),
        },
      },
      { identity: WORKER, softwareVersion: this.running?.version ?? '4.0.0' },
    )
    await this.agent.start(new AbortController().signal)
    return this
  }

  /** Simulates a process restart into the given release. */
  async restart(running: ReleaseVersion | null, pointer: ReleasePointer): Promise<void> {
    await this.agent.stop()
    this.running = running
    this.pointer = pointer
    await this.start()
  }

  order(upgrade = 'u1', caller: Principal = FROM_UPGRADES): Promise<unknown> {
    return callMethod(this.agent.service, 'switch', { upgrade, ...NEW }, caller)
  }

  /** The upgrade state last reported to the coordinators. */
  get state(): string | undefined {
    return this.told.at(-1)?.upgrade?.state
  }

  #control(): ReleaseControl {
    const running = (): ReleaseVersion | null => this.running
    return {
      get running() {
        return running()
      },
      installed: '4.0.0',
      pointer: () => this.pointer,
      save: (pointer) => {
        if (this.faults.save) throw this.faults.save
        this.pointer = pointer
      },
      requireReplaceable: () => {
        if (this.faults.replace) throw this.faults.replace
      },
      prepare: async () => {
        if (this.faults.prepare) throw this.faults.prepare
      },
      problemOfStarting: async (release) => this.startProblems[release?.version ?? 'installed'],
      restart: (reason) => void this.restarts.push(reason),
    }
  }
}
