import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { DeployError } from '../../../../src/base/errors.ts'
import type { VariablesChange } from '../../../../src/deploy/contract/project-variables.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { serviceVariables } from '../../../../src/runtime/drivers/service-variables.ts'
import { fc } from '../../../support/fast-check.ts'
import { Shop } from './shop-file.ts'

const PLACEHOLDERS = { ports: {}, instance: '1', config: {}, secrets: {}, files: {}, uses: {} }
const CALLER = { project: 'shop', actor: 'user', rights: 'admin' } as const

/** Returns undefined if the coordinator refuses. */
async function unlessRefused<T>(action: () => T | Promise<T>): Promise<T | undefined> {
  try {
    return await action()
  } catch (error) {
    if (error instanceof DeployError) return undefined
    throw error
  }
}

async function openShop(t: TestContext) {
  const shop = new Shop()
  await shop.start()
  t.after(() => shop.cluster.stop())

  const { projects, orchestrator } = shop.leader
  const awaited = <T>(work: Promise<T>): Promise<T> => shop.cluster.awaited(work)
  const run = async (request: ProjectRequest): Promise<string> => shop.ended(await shop.send(request))
  const undoRequest = (revision: number): ProjectRequest => projects.undoRequest({ ...CALLER, revision })

  return {
    shop,
    run,
    undoRequest,
    /** @param secret the value of OF_FILE, if the file has it under "secrets" */
    file(this: void, env: Record<string, string>, secret?: string): ProjectRequest {
      const request = shop.request({ web: {} })
      const web = request.services[0] ?? assert.fail()
      Object.assign(web.request, { env }, secret && { secrets: { OF_FILE: 'shop-web/of-file' } })
      if (secret) web.secretValues = [{ name: 'shop-web/of-file', value: secret }]
      return request
    },
    async change(this: void, ...variables: VariablesChange['variables']): Promise<string> {
      const change = { project: 'shop', rights: 'operator', variables, authorise: () => {} } as const
      const result = await awaited(projects.variables.change(change, 'ada'))
      await shop.ended(result.operation?.id)
      return JSON.stringify(result)
    },
    seen(this: void): Record<string, string> {
      const spec = shop.specs().find(({ name }) => name === 'shop-web') ?? assert.fail()
      return serviceVariables(spec, PLACEHOLDERS)
    },
    /** Returns everything that a user can read, including the plan of each possible rollback and undo. */
    async readable(this: void): Promise<string> {
      const revisions = projects.revisions('shop')
      const history = await awaited(orchestrator.history('shop-web'))
      const shown: unknown[] = [revisions, projects.get('shop')?.deploy, shop.leader.operations.list()]
      shown.push(projects.variables.list('shop'), orchestrator.variables('shop-web'))
      shown.push(history.map(({ deployment, reason }) => [deployment.env, deployment.reason, reason]))

      for (const { number: revision } of revisions) {
        const requests = [() => undoRequest(revision), () => projects.rollbackRequest({ ...CALLER, revision })]
        for (const request of requests) {
          const plan = await unlessRefused(() => awaited(projects.plan(request())))
          shown.push(
            plan?.comparison,
            plan?.services.map(({ changes, warnings, notes }) => [changes, warnings, notes]),
          )
        }
      }
      for (const { deployment } of history)
        shown.push(await awaited(orchestrator.previewRollback('shop-web', { generation: deployment.generation })))
      return JSON.stringify(shown)
    },
  }
}

const LATER_STEP = fc.record({
  kind: fc.constantFrom('undo', 'undo', 'rollback', 'rollback', 'service rollback', 'other variable', 'unset'),
  choice: fc.nat(),
})
const HISTORY = fc.record({
  before: fc.array(fc.constantFrom('file', 'project'), { maxLength: 3 }),
  keepsValue: fc.boolean(),
  isFileFirst: fc.boolean(),
  after: fc.array(LATER_STEP, { minLength: 4, maxLength: 6 }),
})

test('after any history, nothing shows or restores the plain value of a variable that has become a secret', async (t) => {
  for (const history of fc.sample(HISTORY, 6)) {
    const { shop, run, undoRequest, file, change, seen, readable } = await openShop(t)
    const { projects, orchestrator } = shop.leader
    const context = JSON.stringify(history)

    for (const [index, kind] of ['file', 'project', ...history.before].entries()) {
      if (kind === 'file') await run(file({ OF_FILE: `marker-${index}`, VERSION: String(index) }))
      else await change({ name: 'OF_PROJECT', value: `marker-${index}` })
    }
    assert.match(await readable(), /marker/, 'plain values are readable')

    const secretFor = (name: string): string => (history.keepsValue ? (seen()[name] ?? '') : `marker-new-${name}`)
    const conversions = [
      async (): Promise<void> => {
        const request = file({ VERSION: 'secret' }, secretFor('OF_FILE'))
        const plan = await shop.cluster.awaited(projects.plan(request))
        assert.doesNotMatch(JSON.stringify([plan.comparison, plan.services[0]?.changes]), /marker/, context)
        assert.equal(await run(request), 'succeeded')
      },
      async (): Promise<void> => {
        const shown = await change({ name: 'OF_PROJECT', value: secretFor('OF_PROJECT'), isSecret: true })
        assert.doesNotMatch(shown, /marker/, context)
      },
    ]
    for (const convert of history.isFileFirst ? conversions : conversions.toReversed()) await convert()
    assert.doesNotMatch(await readable(), /marker/, context)

    for (const { kind, choice } of history.after) {
      const revision = 1 + (choice % projects.revisions('shop').length)
      const generation = 1 + (choice % orchestrator.get('shop-web').deployment.generation)

      await unlessRefused(async () => {
        if (kind === 'undo') await run(undoRequest(revision))
        if (kind === 'rollback') await run(projects.rollbackRequest({ ...CALLER, revision }))
        if (kind === 'service rollback')
          await shop.cluster.awaited(orchestrator.rollback('shop-web', 'ada', { generation }))
        if (kind === 'other variable') await change({ name: 'OTHER', value: String(choice) })
        if (kind === 'unset') await change({ name: 'OF_PROJECT', value: null })
      })
      await shop.ended(shop.leader.operations.list()[0]?.id)
      assert.doesNotMatch(await readable(), /marker/, `${kind} in ${context}`)
    }
  }
})

test('a rollback gives the earlier version the secret in place of its plain variable', async (t) => {
  const { shop, run, file, seen } = await openShop(t)
  await run(file({ OF_FILE: 'leaked', VERSION: '1' }))
  await run(file({ VERSION: '2' }, 'replaced'))

  const request = shop.leader.projects.rollbackRequest({ ...CALLER, revision: 1 })
  assert.equal(await run(request), 'succeeded')
  assert.deepEqual(seen(), { OF_FILE: 'replaced', VERSION: '1' })

  await run(file({ VERSION: '3' }, 'replaced'))
  await shop.cluster.awaited(shop.leader.orchestrator.rollback('shop-web', 'ada', { generation: 1 }))
  await shop.ended(shop.leader.operations.list()[0]?.id)
  assert.deepEqual(seen(), { OF_FILE: 'replaced', VERSION: '1' })
})

test('an undo restores the previous value as a secret, and is refused if that is the same', async (t) => {
  const { shop, run, undoRequest, file, change, seen } = await openShop(t)
  await run(file({}))
  await change({ name: 'A', value: 'works' }, { name: 'B', value: 'stays' })
  await change({ name: 'A', value: 'mistyped', isSecret: true })
  await change({ name: 'B', value: 'stays', isSecret: true })

  assert.throws(() => undoRequest(4), /only made B secret, and a secret stays one\. .* p2p env unset shop B$/)
  assert.equal(await run(undoRequest(3)), 'succeeded')
  assert.deepEqual(seen(), { A: 'works', B: 'stays' })

  const listed = shop.leader.projects.variables.list('shop').variables
  assert.deepEqual(
    listed.map(({ value, secret }) => value ?? secret),
    ['shop/A', 'shop/B'],
  )
})
