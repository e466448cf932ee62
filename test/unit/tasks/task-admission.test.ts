import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../src/base/cluster/member.ts'
import type { ProjectScope } from '../../../src/base/services/scope.ts'
import { ServiceScopes } from '../../../src/service/index.ts'
import { TaskAdmission } from '../../../src/tasks/task-admission.ts'

const ORDER = { method: 'shop-mail/send', service: 'shop-web', traceId: 'a'.repeat(32) }

/** Returns the rule of a node that runs the project `shop` with this ID. */
function admissionIn(id: string) {
  const scope: ProjectScope = { project: 'shop', id, services: ['shop-mail', 'shop-web'], keys: {} }
  const services = scope.services.map((name) => ({ name, projectId: id }))
  const self = { status: 'alive', record: { nodeId: 'n1', services } } as unknown as Member
  const scopes = new ServiceScopes()
  const planned = scope.services.map((service) => ({ service, project: 'shop' }))
  scopes.apply({ scopes: [scope], others: [], services: planned }, () => false)

  const admission = new TaskAdmission({
    membership: { members: () => [self], onChange: () => () => {} },
    scopes,
  })
  return { admission, scope }
}

test("a task that a disk has kept through its project's deletion does not reach the next project of that name", () => {
  const { admission } = admissionIn('first')
  const request = admission.prepare(ORDER, 'n1')

  assert.equal(admission.admitTrusted(request).isToSibling, true)
  assert.throws(() => admissionIn('second').admission.admitTrusted(request), {
    code: 'P2P_RPC_ACCESS_DENIED',
    message: /queued for an earlier project/,
  })
})

test("a row in a project's database cannot call in the name of another service", () => {
  const { admission, scope } = admissionIn('first')

  assert.equal(admission.admitFromProject(scope, ORDER).isToSibling, true)
  for (const service of ['system', 'bank'])
    assert.throws(() => admission.admitFromProject(scope, { ...ORDER, service, method: `${service}/pay` }), {
      code: 'P2P_RPC_ACCESS_DENIED',
    })
})
