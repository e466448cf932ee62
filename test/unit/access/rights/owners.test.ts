import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ACCESS, isAllowed, type RouteKey } from '../../../../src/access/rights/access-table.ts'
import { Permit } from '../../../../src/access/rights/permit.ts'
import { hideNames } from '../../../../src/access/rights/hide-names.ts'
import { requireOwnHost } from '../../../../src/access/hosts/host-rights.ts'
import { accessDenied } from '../../../../src/access/rights/refusal.ts'
import { Rights, type RightsNeeds } from '../../../../src/access/rights/rights.ts'
import { mergeGrants } from '../../../../src/access/oidc/merge-grants.ts'
import { OwnedMembers } from '../../../../src/access/accounts/owned-members.ts'
import type { User } from '../../../../src/access/accounts/user.ts'
import { mayBeForeign } from '../../../../src/backups/coordinator/backup-records.ts'
import {
  GRANTED_ROLES,
  type Grant,
  grantOf,
  MEMBER_ROLES,
  memberGrant,
  rolesOf,
} from '../../../../src/base/cluster/identity.ts'
import { codeOf } from '../../../../src/base/errors.ts'
import { OIDC_SCHEMA } from '../../../../src/config/oidc.ts'
import { type Sources, sourcesFor } from '../../../../src/access/rights/visible-sources.ts'
import type { Zone } from '../../../../src/gateway/contract/zones.ts'
import { zoneFindings } from '../../../../src/node/gateway/zone-findings.ts'
import { ProblemTracker } from '../../../../src/telemetry/problems/problem-list.ts'
import { fc } from '../../../support/fast-check.ts'

const OWNER: Grant = { role: 'operator', projects: ['shop', 'blog', 'wiki'], owns: ['shop', 'blog'] }
const PROJECT = fc.constantFrom('shop', 'blog', 'wiki', 'bank')

test("whatever an owner asks, an account's rights outside their projects stay as they are", () => {
  const members = OwnedMembers.of(
    new Rights({} as RightsNeeds, { kind: 'person', name: 'dee', ...OWNER }),
  ) as OwnedMembers
  const some = fc.option(fc.uniqueArray(PROJECT, { minLength: 1, maxLength: 2 }), { nil: undefined, freq: 2 })
  const creates = fc.constantFrom(undefined, undefined, undefined, true as const)
  const grants = fc.oneof(
    fc.constantFrom<Grant>({ role: 'admin' }, { role: 'operator' }),
    fc
      .tuple(fc.array(fc.tuple(PROJECT, fc.constantFrom(...MEMBER_ROLES))), creates)
      .map(([roles, may]) => memberGrant(new Map(roles), may)),
  )
  const requests = fc.record({
    role: fc.constantFrom(...GRANTED_ROLES),
    projects: fc.oneof(some, some, fc.constant(null)),
    views: some,
    creates,
  })
  const outside = (grant: Grant | undefined) => ({
    roles: [...rolesOf(grant ?? { role: 'viewer' })].filter(([project]) => !OWNER.owns?.includes(project)).sort(),
    ofCluster: grant && !grant.projects ? grant.role : undefined,
    creates: grant?.creates,
  })
  let accepted = 0
  fc.assert(
    fc.property(grants, fc.option(requests, { nil: undefined }), (grant, request) => {
      const user = { name: 'bo', ...grant } as User
      let next: Grant | undefined
      try {
        members.requireChangeable('bo', [user], request)
        next = request ? (members.changed(user, request) ?? grant) : members.without(user)
      } catch (error) {
        return assert.match(codeOf(error) ?? '', /ACCESS_DENIED|INVALID_PARAMS/)
      }
      accepted++
      assert.deepEqual(outside(next), outside(grant))
      assert.doesNotMatch(JSON.stringify(members.shown(user)), /wiki|bank|creates/)
    }),
    { numRuns: 2_000 },
  )
  assert.ok(accepted > 50, `${accepted} changes were accepted`)
})

test('the fields that 3.13 reads make an owner an operator of their projects, and what it leaves behind gives no ownership', () => {
  const { role, projects } = memberGrant(new Map([['shop', 'owner']]), true)
  assert.deepEqual({ role, projects }, { role: 'operator', projects: ['shop'] })
  assert.deepEqual(memberGrant(new Map(), true).projects, [])
  for (const changed of [
    { role: 'viewer', projects: ['shop'] },
    { role: 'operator', projects: ['bank'] },
    { role: 'operator' },
  ] as Grant[])
    assert.deepEqual(grantOf({ owns: ['shop'], ...changed }), changed)
})

test("an operator gets none of an owner's routes", () => {
  const keys = (Object.keys(ACCESS) as RouteKey[]).filter(
    (key) => typeof ACCESS[key] === 'object' && 'owners' in ACCESS[key],
  )
  assert.ok(keys.length >= 15)
  for (const key of keys) {
    assert.ok(isAllowed(key, { kind: 'person', name: 'dee', ...OWNER }), key)
    for (const projects of [undefined, ['shop']])
      assert.ok(!isAllowed(key, { kind: 'person', name: 'bo', role: 'operator', projects }), key)
  }
})

test('a group of the identity provider makes owners of its own projects only', () => {
  const roles = { leads: { role: 'owner', projects: ['shop'] }, team: { role: 'operator', projects: ['shop', 'blog'] } }
  const config = OIDC_SCHEMA.parse({ issuer: 'https://id.example', client_id: 'p2p', roles })
  assert.deepEqual(mergeGrants(Object.values(config?.roles ?? {})), {
    role: 'operator',
    projects: ['blog', 'shop'],
    owns: ['shop'],
  })
})

test('a backup that an earlier service left is foreign, unless that service was in the same project', () => {
  const record = {
    password: '',
    sinceMs: 0,
    backups: [],
    inherited: ['a', 'b'],
    leftBy: { project: 'shop', ids: ['b'] },
  }
  const foreign = (project: string) => ['a', 'b', 'c'].filter((id) => mayBeForeign(record, id, project))
  assert.deepEqual([foreign('shop'), foreign('bank')], [['a'], ['a', 'b']])
})

test("a member's status has their own DNS conflict, and the lost machine behind their gateway", () => {
  const all = ['bank', 'shop', 'blog']
  const hosts = ['bank', 'shop', 'wiki'].map((name) => ({
    name: `${name}.example`,
    path: '/',
    ...(name === 'wiki' ? { redirect: 'https://docs.example', project: name } : { service: `${name}-web` }),
    by: '',
    atMs: 0,
  }))
  const names = hosts.map(({ name }) => ({ name, problem: `${name} has a CNAME.` }))
  const common = { severity: 'error', detail: 'It is down.', node_id: 'w1' } as const
  const listed = new ProblemTracker().update(
    [
      ...zoneFindings({ zone: 'example', problems: [], names } as unknown as Zone, hosts),
      { ...common, id: 'node/w1', cause: 'node-down', title: 'w1 is dead' },
      {
        ...common,
        id: 'gateway/w1',
        cause: 'gateway-down',
        title: 'Gateway w1 is down',
        causedBy: ['node/w1'],
        effects: [{ services: ['shop-web'] }],
      },
    ],
    0,
  )
  const needs = {
    projects: { owners: () => new Map(all.map((name) => [`${name}-web`, name])) },
    gatewayAdmin: { hosts: () => hosts },
  }
  const headlines = (project: string) => {
    const rights = new Rights(needs as unknown as RightsNeeds, {
      kind: 'person',
      name: 'bo',
      role: 'viewer',
      projects: [project],
    })
    const { groups = [] } = sourcesFor({ problems: { list: () => listed } } as Sources, rights).problems?.list() ?? {}
    return groups.map(({ headline, detail }) => `${headline}: ${detail}`)
  }
  assert.deepEqual(headlines('shop'), [
    'w1 is dead: It is down.',
    'The DNS records of shop.example need attention: shop.example has a CNAME.',
  ])
  assert.deepEqual(headlines('wiki'), ['The DNS records of wiki.example need attention: wiki.example has a CNAME.'])
  assert.deepEqual(headlines('blog'), [])
})

test('a refusal does not take the roles of a user who creates projects from their token, which may lack some', () => {
  const eli = { kind: 'person', name: 'eli', ...memberGrant(new Map(), true) } as const
  assert.equal(
    accessDenied('POST /api/projects/{project}/limits', eli, 'Limit a project').message,
    'Only an admin can limit a project. eli has a role only in their own projects',
  )
})

test('an agent that scales a service is refused that job, not the plan that comes first', () => {
  const agent = { kind: 'person', name: 'helper', role: 'viewer', rights: 'agent' } as const
  assert.match(
    accessDenied('POST /api/deployments/{service}/plan', agent).message,
    /can deploy or scale a single service$/,
  )
})

test('the refusal of a host names the host that the member asked for, and no other', () => {
  const permit = new Permit({ text: 'bo', isMember: true, services: ['blog-web'], projects: ['blog'], previewsOf: [] })
  const hosts = [{ name: 'shop.apps.example', path: '/', service: 'shop-web', by: '', atMs: 0 }]
  assert.throws(
    () => requireOwnHost(permit, hosts, { name: '*.apps.example', path: '/', service: 'blog-web' }),
    /from another project's host, which overlaps \*\.apps\.example\. Ask an admin/,
  )
  const refusal = { message: 'cannot take requests from shop.apps.example' }
  assert.deepEqual(hideNames(refusal, new Set(['shop.apps.example']), { host: 'SHOP.apps.example' }), refusal)
})

test("an owner who invites another project's member learns who can add them", () => {
  const members = OwnedMembers.of(new Rights({} as RightsNeeds, { kind: 'person', name: 'dee', ...OWNER }))
  const users = [{ name: 'bo', ...memberGrant(new Map([['bank', 'viewer']])) } as User]
  assert.throws(() => members?.requireInvitable({ name: 'bo', role: 'viewer', projects: ['shop'] }, users), {
    code: 'P2P_AUTH_USER_EXISTS',
    message: /ask an admin to add them to your project/,
  })
})
