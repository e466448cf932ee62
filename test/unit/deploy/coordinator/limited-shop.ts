import assert from 'node:assert/strict'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { Shop } from './shop-file.ts'

export interface Size {
  count?: number | 'every'
  memoryMb?: number
  cpus?: number
  isJob?: boolean
}

/** A simulated cluster with two workers, whose project is described only by the sizes of its services. */
export class LimitedShop extends Shop {
  #versions = 0

  get limits() {
    return this.leader.projects.limits
  }

  /** Returns a member's request for a new version of every service. */
  sized(sizes: Record<string, Size>, more: Partial<ProjectRequest> = {}): ProjectRequest {
    const { project = 'shop' } = more
    const version = `1.0.${++this.#versions}`
    const services = Object.entries(sizes).map(([key, { count = 1, memoryMb = 0, cpus = 0, isJob }]) => ({
      service: `${project}-${key}`,
      request: {
        artifact: this.cluster.upload(`${project}-${key}`, version),
        placement: { labels: { role: 'worker' } },
        healthyMs: 1_000,
        count,
        reserve: { memoryMb, cpus },
        ...(isJob && { job: { kind: 'cron', schedule: '0 3 1 6 *', timeZone: 'UTC', retries: 0 } as const }),
      },
    }))
    const rights = { project, services: this.leader.projects.servicesOf(project), isMember: true }
    return { project, services, isComplete: true, prune: true, rights, ...more }
  }

  preview(sizes: Record<string, Size>): ProjectRequest {
    const preview = { project: 'shop', name: 'cart' }
    return this.leader.previews.confine(this.sized(sizes, { project: 'shop-preview-cart', preview }))
  }

  allowPreviews(): Promise<void> {
    const settings = {
      project: 'shop',
      hosts: [],
      isPublic: true,
      max: 2,
      memoryMb: 1_024,
      expireMs: 1e10,
      instances: 3,
    }
    return this.leader.previews.allow(settings, 'ada')
  }

  async succeeds(request: ProjectRequest): Promise<void> {
    const id = await this.send(request)
    assert.equal(await this.ended(id), 'succeeded', this.leader.operations.get(id ?? 0)?.message ?? '')
  }

  /** Sets what each instance of a service really uses. */
  allocate(service: string, memoryMb: number): void {
    for (const { host } of this.cluster.workers.values()) host.memoryMb.set(service, memoryMb)
  }

  /** Lists the calls of a kind that the workers' service runners have had. */
  calls(verb: string): string[] {
    return [...this.cluster.workers.values()].flatMap(({ host }) => host.calls.filter((call) => call.startsWith(verb)))
  }
}
