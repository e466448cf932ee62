import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deployRows } from '../../../dashboard/src/live/deploy-rows.ts'
import { roleIn, withMembership } from '../../../dashboard/src/live/membership.ts'
import { asksForVariables } from '../../../dashboard/src/live/new-project.ts'
import { hostTargets, redirectsOf, sitesOf } from '../../../dashboard/src/live/project-hosts.ts'
import type { ShownService } from '../../../dashboard/src/live/shown-service.ts'
import type { ApiHost, ApiRevision } from '../../../src/api/types.ts'
import type { Grant } from '../../../src/base/cluster/identity.ts'
import { fc } from '../../support/fast-check.ts'

const service = (name: string, deployment: object = {}, image?: string) =>
  ({
    name,
    status: { deployment: { project: name.split('-')[0], ...deployment }, container: { image } },
  }) as ShownService
const host = (name: string, target: Partial<ApiHost>) => ({ host: name, ...target }) as ApiHost

test('a new domain is offered no database or job, and a target is suggested only if it is clear', () => {
  const never = [
    service('shop-cache', { database: {} }),
    service('shop-db', {}, 'docker.io/library/postgres:17'),
    service('shop-digest', { job: {} }),
  ]
  const api = service('shop-api', {}, 'postgrest/postgrest')
  const web = service('shop-web')
  const suggested = (services: ShownService[], hosts: ApiHost[] = []) =>
    hostTargets([...never, ...services], hosts).suggested
  assert.deepEqual(hostTargets([...never, api, web], []), { names: ['shop-api', 'shop-web'], suggested: 'shop-web' })
  assert.equal(suggested([api, web], [host('shop.example', { service: 'shop-api' })]), 'shop-api')
  assert.equal(suggested([api], [host('shop.example', { service: 'shop-cache' })]), 'shop-api')
  assert.equal(suggested([api, service('shop-worker')]), '')
  assert.equal(suggested([web, service('blog-app')]), '')
})

test("a project's domains include those added by hand, and the redirects from or to them", () => {
  const hosts = [
    ...['*.shop.example', 'outlet.example', 'shop.example'].map((name) => host(name, { service: 'shop-web' })),
    host('blog.example', { service: 'blog-web' }),
    host('shop.example/sale', { redirect: 'https://blog.example' }),
    host('old.example', { redirect: 'https://shop.example/new' }),
    host('www.blog.example', { redirect: 'https://blog.example' }),
  ]
  const sites = sitesOf(
    { name: 'shop', services: ['shop-web'], volumes: [], hosts: ['*.shop.example', 'shop.example'] },
    hosts,
  )
  assert.deepEqual(sites, hosts.slice(0, 3).reverse())
  assert.deepEqual(redirectsOf(sites, hosts), hosts.slice(4, 6))
})

test('a retried commit is one new row from its checkout to its result', () => {
  const revision = (number: number, state: string) =>
    ({ number, state, at_ms: number * 10, source: { commit: 'abc' } }) as ApiRevision
  const rows = (newer: ApiRevision[], push: object): string =>
    deployRows([...newer, revision(1, 'failed')], {
      branch: 'main',
      commit: 'abc',
      project: 'shop',
      state: 'running',
      at_ms: 15,
      ...push,
    })
      .map((row) => `${row.revision?.number ?? '-'} ${row.word}`)
      .join(', ')
  assert.equal(rows([], {}), '- deploying, 1 failed')
  assert.equal(rows([], { state: 'failed', approval: {} }), '- needs approval, 1 failed')
  for (const state of ['running', 'succeeded']) assert.equal(rows([revision(2, state)], {}), '2 deploying, 1 failed')
  assert.equal(
    rows([revision(2, 'succeeded')], { state: 'succeeded', revision: 2, at_ms: 25 }),
    '2 succeeded, 1 failed',
  )
  assert.equal(rows([revision(2, 'succeeded')], { state: 'failed' }), '2 succeeded, - failed, 1 failed')
})

test("changing a member's role in one project changes it in no other", () => {
  const projects = ['shop', 'blog', 'docs']
  const change = fc.tuple(fc.constantFrom(...projects), fc.constantFrom('operator', 'viewer', undefined))
  fc.assert(
    fc.property(fc.array(change, { minLength: 5 }), (changes) => {
      const expected = new Map<string, string | undefined>()
      let grant: Grant | undefined
      for (const [project, role] of changes) {
        grant = withMembership(grant ?? { role: 'viewer', projects: [] }, project, role)
        expected.set(project, role)
        assert.ok(!grant || grant.projects?.length, 'a grant without projects would cover the whole cluster')
        for (const each of projects) assert.equal(grant && roleIn(grant, each), expected.get(each))
      }
    }),
  )
  assert.deepEqual(withMembership({ role: 'operator', projects: ['shop'], views: ['*'] }, 'shop', undefined), {
    role: 'viewer',
  })
})

test("a new project's page asks for variables until a deploy has succeeded", () => {
  const asks = (push: object, services: string[]) =>
    asksForVariables({ url: 'https://git.example/shop', last_push: push as never }, services)
  assert.equal(asks({ is_draft: true }, []), true)
  assert.equal(asks({ state: 'failed' }, ['shop-db', 'shop-web']), true)
  assert.equal(asks({ state: 'succeeded' }, ['shop-web']), false)
})
