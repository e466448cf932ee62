import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiProjectPlan } from '../../../src/api/types.ts'
import { withGrantCommand } from '../../../src/project-file/project/grant-command.ts'

const refused = (grant: string[]) => ({
  refusals: [
    {
      code: 'P2P_DEPLOY_REFUSED',
      message: `not granted: use --grant ${grant.join(',')}`,
      problem: `not granted (${grant.at(-1)})`,
      grant,
    },
  ],
})
const planOf = (...services: object[]) => ({ services }) as ApiProjectPlan

test('prints one command that also keeps the grants of the services that were accepted', () => {
  const needs = [['net', 'cap=NET_ADMIN'], ['net', 'read=/srv/www'], ['write=/srv/db']] as [
    string[],
    string[],
    string[],
  ]
  const { plan, advice } = withGrantCommand(
    planOf(refused(needs[0]), refused(needs[1]), { refusals: [] }),
    needs.map((grants) => ({ grants })),
    ['deploy', 'my shop', '--grant', 'none', '--profile', 'eu', '--grant=net'],
  )
  assert.equal(
    advice,
    "To grant all these permissions, run as an admin: p2p deploy 'my shop' --profile eu --grant net,cap=NET_ADMIN,read=/srv/www,write=/srv/db",
  )
  assert.deepEqual(
    plan.services.flatMap(({ refusals }) => refusals.map(({ message }) => message)),
    ['not granted (cap=NET_ADMIN)', 'not granted (read=/srv/www)'],
  )
})

test('prints no command if nothing is missing, or if the grants belong in p2p.yaml', () => {
  assert.equal(withGrantCommand(planOf({ refusals: [] }), [{ grants: ['net'] }], ['plan']).advice, '')
  assert.equal(withGrantCommand(planOf(refused(['net'])), [{}], ['plan']).advice, '')
})
