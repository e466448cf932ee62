import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isolated, isolationGap } from '../../../../src/databases/engines/isolation.ts'
import { TemporaryServer, type TemporaryServerNeeds } from '../../../../src/databases/engines/temporary-server.ts'
import { requirePrivileges } from '../../../../src/runtime/containers/host-config.ts'
import { RunUses } from '../../../../src/runtime/drivers/use-addresses.ts'
import { checkSpec } from '../../../../src/runtime/host/check-spec.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { parseManifest, privilegesOf } from '../../../../src/service/index.ts'

function specOf(kind: 'exec' | 'container', written: object): ServiceSpec {
  const manifest = parseManifest(written)
  const base = { name: 'db', version: '1', folder: '/bundle', instances: 1, config: {}, secrets: {} }
  return { ...base, kind, manifest, permissions: manifest.permissions } as ServiceSpec
}

/** Returns the spec with which the load command would run. */
async function loadSpecOf(spec: ServiceSpec): Promise<ServiceSpec> {
  let given: ServiceSpec | undefined
  const runCommand = async (_name: string, _command: unknown, idle: ServiceSpec) => {
    given = idle
    return { code: 0 }
  }
  const needs = { host: { stateOf: () => undefined, runCommand } } as unknown as TemporaryServerNeeds
  const copy = new TemporaryServer(needs, 'copy', isolated(spec), undefined)
  await copy.run({ title: '', line: 'true', signal: new AbortController().signal })
  return given as ServiceSpec
}

test("a container's temporary server has no network, privileges, writable paths or uses", async () => {
  const container = {
    image: 'postgres',
    privileged: true,
    hostNamespaces: ['network', 'pid', 'ipc'],
    engineSocket: ['/run/docker.sock'],
    devices: [{ source: '/dev/sda' }],
    capAdd: ['CHOWN', 'SYS_ADMIN'],
    securityOptions: ['no-new-privileges', 'seccomp=unconfined'],
    labels: { 'proxy.enable': 'true' },
    mounts: { '/archive': '/srv/archive' },
  }
  const permissions = { net: true, write: ['/srv/archive'], privileges: privilegesOf(container as object) }
  const copy = await loadSpecOf(specOf('container', { container, permissions, uses: { main: 'other:sql' } }))
  checkSpec(copy)
  requirePrivileges(copy)
  const { net, read, write, privileges } = copy.permissions
  assert.deepEqual({ net, read, write, privileges }, { net: false, read: ['/srv/archive'], write: [], privileges: [] })
  assert.deepEqual(copy.manifest.container?.capAdd, ['CHOWN'])
  assert.equal(copy.manifest.container?.labels, undefined)
  assert.deepEqual(await new RunUses(undefined, copy).open(), { main: { host: '127.0.0.1', port: 9 } })
})

test("names what a node cannot take from a program's temporary server", async () => {
  const program = (permissions: object) => specOf('exec', { exec: { command: 'sleep' }, permissions })
  const [bare, full] = [false, true].map((has) => ({ hasPrivateNetwork: has, hasSandbox: has }))
  assert.ok(bare && full)
  const granted = program({ net: true, write: ['/srv/files'] })
  assert.match(isolationGap(granted, bare) ?? '', /without bubblewrap.*\/srv\/files/)
  assert.match(isolationGap(program({ net: true }), bare) ?? '', /private network/)
  assert.equal(isolationGap(program({}), bare), undefined)
  assert.equal(isolationGap(granted, full), undefined)
  const copy = await loadSpecOf(granted)
  checkSpec(copy)
  assert.deepEqual([copy.permissions.net, copy.permissions.write], [false, []])
})
