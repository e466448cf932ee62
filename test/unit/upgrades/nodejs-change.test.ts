import assert from 'node:assert/strict'
import { test } from 'node:test'
import { lt, major, satisfies } from 'semver'
import type { Member } from '../../../src/base/cluster/member.ts'
import { PINNED_NODE } from '../../../src/base/pinned-node.ts'
import { nodejsFlaw } from '../../../src/base/system/node-version.ts'
import { prepareUpgrade } from '../../../src/upgrades/plan/prepare-upgrade.ts'
import { fc } from '../../support/fast-check.ts'

/** The versions that the Node.js project's advisory of November 2026 affects. */
const FLAWED = '<24.22.3 || >=25 <26.13.1'

test('exactly the versions of the advisory have a known flaw, and the pinned one does not', () => {
  for (let line = 24; line <= 28; line++) {
    for (let minor = 0; minor < 120; minor++) {
      for (const version of [0, 1, 2, 3, 10].map((patch) => `${line}.${minor}.${patch}`))
        assert.equal(nodejsFlaw(version) !== undefined, satisfies(version, FLAWED), version)
    }
  }
  assert.equal(nodejsFlaw(PINNED_NODE.version), undefined)
})

const anyNodejs = fc.constantFrom('24.24.0', '26.10.0', '26.14.0', '26.15.1')
const anyRelease = fc.constantFrom('3.20.0', '3.20.0', '3.20.0', '3.21.0')
const anyNodes = fc.array(
  fc.record({
    softwareVersion: anyRelease,
    platform: fc.constantFrom('linux-x64', 'linux-x64', 'linux-arm64', 'win32-x64'),
    nodejs: anyNodejs,
    installedNodejs: fc.option(anyNodejs, { nil: undefined }),
  }),
  { minLength: 1, maxLength: 3 },
)
const anyRequest = fc.record({
  version: anyRelease,
  nodejs: fc.oneof(anyNodejs, fc.constantFrom('installed', '22.24.0', undefined)),
  keep: fc.boolean(),
  force: fc.boolean(),
})

test('without --force, no upgrade gives a node an older, a flawed or another major Node.js, and none ignores --nodejs', () => {
  let moves = 0
  fc.assert(
    fc.property(anyNodes, anyRequest, (nodes, request) => {
      const records = nodes.map((node, index) => ({
        ...node,
        nodeId: `w${index}`,
        role: 'worker',
        services: [{ name: 'program' }],
      }))
      const members = records.map((record) => ({ record, status: 'alive' }) as unknown as Member)
      const plan = prepareUpgrade({ ...request, batch: 1 }, members, 'c1')
      assert.equal(plan.waves.flat().length + plan.leftOut.length, records.length)
      if (plan.refusals.length > 0) return

      for (const record of records.filter(({ nodeId }) => plan.waves.flat().includes(nodeId))) {
        if (request.keep) assert.equal(record.softwareVersion, request.version)
        if (request.nodejs !== undefined) {
          assert.ok(request.nodejs !== '22.24.0')
          assert.ok(plan.nodejs?.architectures.some((each) => record.platform === `linux-${each}`))
        }

        const from = record.nodejs
        const isInstalled = request.nodejs === 'installed'
        const to = (isInstalled ? record.installedNodejs : request.nodejs) ?? from
        if (from === undefined || to === undefined || to === from) continue

        moves++
        const isRisky = lt(to, from) || satisfies(to, FLAWED) || major(to) !== major(from)
        if (isRisky) assert.ok(request.force && plan.warnings?.length, `${from} to ${to}`)
      }
    }),
    { numRuns: 2_000 },
  )
  assert.ok(moves > 100)
})
