import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Holding, isNearlyFull, limitRefusal, type LimitUse } from '../../../src/base/cluster/limit-use.ts'
import { CLUSTER_LIMITS } from '../../../src/base/cluster/limits.ts'
import { serviceLimitRefusals } from '../../../src/deploy/coordinator/limits/service-limits.ts'
import { changeTo } from '../../../src/deploy/plan/index.ts'
import { nearlyFullProblem } from '../../../src/node/services/limit-problems.ts'
import { deployment } from '../deploy/plan/fixture.ts'

function useOf(...holdings: Holding[]): LimitUse {
  const used = holdings.reduce((sum, [, amount]) => sum + amount, 0)
  return { limit: CLUSTER_LIMITS.services, used, holdings: () => holdings }
}

test('small projects can fill a limit, and the refusal names it without naming other projects', () => {
  assert.equal(limitRefusal(useOf(['blog', 1_996]), [['shop', 4]]), undefined)
  assert.equal(
    limitRefusal(useOf(['blog', 1_998]), [['shop', 4]]),
    'The cluster would have 2,002 services, and the limit is 2,000. shop would have 4. Admins see the largest projects in p2p status. Remove unused previews, services or projects',
  )
})

test('a member cannot fill a limit through many projects', () => {
  const projects = Array.from({ length: 100 }, (_, index) => `p${index}`)
  const members = () => new Map([['eve', new Set(projects)]])
  const use = useOf(...projects.map((project): Holding => [project, 18]))

  assert.match(limitRefusal(use, [['p0', 1]], members) ?? '', /^The projects of eve would have 1,801 services/)
  assert.equal(limitRefusal(use, [['shop', 100]], members), undefined)
})

test("a project at its share does not block its members' other projects", () => {
  const members = () => new Map([['ada', new Set(['blog', 'shop'])]])
  assert.equal(limitRefusal(useOf(['blog', 1_600]), [['shop', 100]], members), undefined)
})

test('previews count towards their project, which can still update and replace services above its share', () => {
  const plans = Array.from({ length: 1_700 }, (_, index) =>
    changeTo(undefined, deployment({ service: `s${index}`, project: `blog-preview-${index % 50}` }), 0),
  )
  const state = {
    plans: () => plans,
    plan: (name: string) => plans.find(({ service }) => service === name),
    settingsBytes: 0,
  }
  const refusal = (service: string, project: string, removed: string[] = []): string =>
    serviceLimitRefusals({ state }, { deployments: [deployment({ service, project })], removed, pending: [] }).join()

  assert.match(refusal('blog-web', 'blog'), /^blog would have 1,701 services, which is more than its share/)
  assert.equal(refusal('s0', 'blog-preview-0'), '')
  assert.equal(refusal('renamed', 'blog-preview-0', ['s0']), '')
  assert.equal(refusal('shop-web', 'shop'), '')
})

test('a problem names the largest projects from 80% of a limit', () => {
  const use = useOf(['shop', 100], ['blog', 1_500])
  assert.deepEqual([useOf(['blog', 1_599]), use].map(isNearlyFull), [false, true])
  assert.partialDeepStrictEqual(nearlyFullProblem(use), {
    title: 'The cluster is near its limit of 2,000 services',
    detail: 'It has 1,600 (80%). The largest users are blog (1,500), shop (100).',
  })
})
