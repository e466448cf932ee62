import assert from 'node:assert/strict'
import { dirname } from 'node:path'
import { describe, test } from 'node:test'
import { checkEtcd } from '../../../src/machines/client/doctor/etcd-check.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { kill, Scope, skip, startExternal, startMember } from '../support/etcd.ts'

async function check(flags: Record<string, unknown>, isLocked = false): Promise<string> {
  const config = loadConfig({ flags: { coordinator_mode: true, ...flags } })
  const findings = await checkEtcd(config, { failures: [], isLocked, vault: 'unread' })
  return findings.map(({ result, detail, remedy = '-' }) => `${result} | ${detail} | ${remedy}`).join('\n')
}

describe('p2p doctor', { skip }, () => {
  test("checks the program, and the node's member while the node runs", async () => {
    await using scope = new Scope()
    const { directory, member } = await startMember(scope, 'a')
    const flags = { state_directory: dirname(directory) }
    assert.match(await check({ state_directory: directory }), /^ok .* needed only for several coordinators/)
    assert.match(
      await check({ ...flags, etcd_path: '/no/etcd' }),
      /^problem \| etcd was not found at \/no\/etcd \| Install it/,
    )
    assert.match(await check(flags, true), /^ok \| this node's member runs 3\..* has a quorum/)
    await member.stop()
    assert.match(await check(flags), /^ok .* it starts with the node/)
    assert.match(await check(flags, true), /^problem .* connection refused/)
  })

  test('checks an external cluster', async () => {
    await using scope = new Scope()
    const { url, tls, child } = await startExternal(scope)
    const flags = { etcd_endpoints: [url], etcd_cert_file: tls.certFile, etcd_key_file: tls.keyFile }
    assert.match(await check({ ...flags, etcd_ca_file: tls.caFile }), /^ok \| the external cluster runs 3\./)
    assert.match(await check(flags), /^problem .* not trusted \| Set etcd_ca_file/)
    await kill(child)
    assert.match(await check(flags), /^problem .* connection refused \| Check that etcd is running$/)
  })
})
