import assert from 'node:assert/strict'
import { chmodSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { parseComposeProject, readComposeFile } from '../../../src/project-file/compose/compose-file.ts'
import { readComposeProject } from '../../../src/project-file/compose/compose-project.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import { asMountError, CREDENTIAL_FIX } from '../../../src/project-file/compose/mount-advice.ts'
import { packContainer } from '../../../src/builds/packing/pack-container.ts'
import { folderWith, imageWith } from '../bundles/image/support.ts'

/** Translates the output of `docker compose config --format json`. */
function translated(folder: string, services: Record<string, object>, rest = {}) {
  const all = Object.entries(services).map(([key, service]) => [
    key,
    { image: 'a', networks: { default: null }, ...service },
  ])
  const json = JSON.stringify({ name: 'shop', services: Object.fromEntries(all), ...rest })
  return projectServices('compose.yaml', {
    project: parseComposeProject(json, 'compose.yaml'),
    folder,
    environment: {},
  })
}

test('orders services by their dependencies and keeps variables out of the manifest', (t) => {
  const { services, notes } = translated(folderWith(t, {}), {
    web: {
      environment: { PASSWORD: 'open$$sesame', UNSET: null },
      depends_on: { db: { condition: 'service_healthy' }, migrate: { condition: 'service_completed_successfully' } },
      ports: [{ target: 80, published: '8080' }],
      links: ['db:database'],
      logging: { driver: 'journald' },
      'x-note': 1,
    },
    migrate: { entrypoint: ['sh', '-c'], command: ['cat $${file}'] },
    db: { healthcheck: { test: ['CMD', 'ping'], interval: '1m30s', timeout: '500ms' }, mem_limit: '536870912' },
  })
  const [db, migrate, web] = services
  assert.deepEqual(
    services.map(({ name }) => name),
    ['shop-db', 'shop-migrate', 'shop-web'],
  )
  assert.deepEqual(web?.secrets, { env: '{"PASSWORD":"open$sesame"}' })
  assert.doesNotMatch(JSON.stringify(web.manifest), /sesame/)
  assert.partialDeepStrictEqual(web.manifest, { ports: { tcp80: 8080 }, container: { ports: { tcp80: '80/tcp' } } })
  assert.equal(web.manifest.container?.portVariables, false)
  assert.deepEqual(web.request.depends_on[0], { service: 'shop-db', healthy: true })
  assert.equal(migrate?.request.job?.kind, 'once')
  assert.partialDeepStrictEqual(migrate.manifest.container, { command: 'sh', args: ['-c', 'cat ${brace}file}'] })
  assert.partialDeepStrictEqual(db?.manifest, {
    health: { command: 'ping', intervalMs: 90_000, timeoutMs: 500 },
    limits: { memoryMb: 512 },
    container: { network: { name: 'shop', aliases: ['db', 'database'] } },
  })
  assert.deepEqual(notes, [
    'Ports without an address are published on 127.0.0.1 only (web). To open one, use --host, or write 0.0.0.0:PORT:PORT',
    'No effect: web.logging. Logs go to "p2p logs"',
  ])
})

test('turns volumes, files and secrets into volumes, mounts and grants', (t) => {
  const folder = folderWith(t, { 'app.conf': 'a', 'www/index.html': 'b', password: 'c' })
  const bind = (source: string, target: string, isReadOnly = false) => ({
    type: 'bind',
    source,
    target,
    read_only: isReadOnly,
  })
  const volumes = [
    { type: 'volume', source: 'data', target: '/a' },
    bind(join(folder, 'data'), '/b'),
    bind(join(folder, 'app.conf'), '/c'),
    bind(join(folder, 'www'), '/d', true),
    bind('/srv/prices', '/e', true),
  ]
  const secrets = { password: { file: join(folder, 'password') } }
  const { services, notes } = translated(folder, { web: { volumes, secrets: [{ source: 'password' }] } }, { secrets })
  const { container, permissions } = services[0]?.manifest ?? {}
  assert.equal(container?.volumes?.['/a'], 'data')
  assert.match(container.volumes['/b'] ?? '', /^data-/)
  assert.deepEqual(container.mounts, { '/c': 'app.conf', '/d': 'www', '/e': '/srv/prices' })
  assert.deepEqual(container.writableMounts, ['/c'])
  assert.deepEqual(permissions?.read, ['/srv/prices'])
  assert.deepEqual(
    [container.files, services[0]?.secrets],
    [{ password: '{secret:file-password}' }, { 'file-password': 'c' }],
  )
  assert.deepEqual(notes, [
    './data does not exist, so /b in web is a volume on the node',
    './app.conf is reset whenever web restarts, and a changed copy is set aside. To go on using the changes, mount a folder. To forbid them, add ":ro"',
  ])
})

test('mounts read-only folders that have no files, and refuses a missing file', async (t) => {
  const folder = folderWith(t, { 'certs/.gitignore': '*', 'www/index.html': 'a', 'www/cache/.gitkeep': '' })
  const bind = (path: string, more = {}) => ({
    type: 'bind',
    source: join(folder, path),
    target: `/${path}`,
    read_only: true,
    ...more,
  })
  const web = { volumes: [bind('certs'), bind('conf.d'), bind('www'), { type: 'tmpfs', target: '/www/cache' }] }
  const { services, notes } = translated(folder, { web, twin: web })
  const { manifest, texts } = services[0] ?? assert.fail()
  assert.deepEqual(manifest.container?.tmpfs, { '/certs': 'ro', '/conf.d': 'ro', '/www/cache': '' })
  assert.deepEqual(texts, { 'www/cache/.keep': '' })
  assert.deepEqual(notes, [
    './certs has no files, so an empty directory is mounted in its place',
    './conf.d does not exist, so an empty directory is mounted in its place',
  ])
  await packContainer(folder, manifest, join(folderWith(t, {}), 'bundle'), {
    imageOf: async () => imageWith({}),
    texts,
  })
  const volumes = [
    bind('nginx.conf'),
    bind('data', { read_only: false, bind: { create_host_path: false } }),
    bind('media', { read_only: false }),
    bind('media/public'),
  ]
  assert.throws(
    () => translated(folder, { web: { volumes } }),
    /nginx\.conf does not exist.*\n.*data does not exist.*\n.*also mount \.\/media\/public wherever \.\/media is/,
  )
})

test('refuses a writable mount of a database file, or of an empty file that is named like one', (t) => {
  const folder = folderWith(t, { notes: 'SQLite format 3\0', 'app.db': '', 'zone.db': '$TTL 60' })
  const mount = (path: string, isReadOnly = false) =>
    translated(folder, {
      web: { volumes: [{ type: 'bind', source: join(folder, path), target: `/app/${path}`, read_only: isReadOnly }] },
    }).services[0]?.manifest.container

  assert.throws(() => mount('notes'), /notes is a database.*mount "\.\/web-data:\/web-data".*notes:ro"/)
  assert.throws(() => mount('app.db'), /app\.db is a database/)
  assert.deepEqual(mount('notes', true)?.mounts, { '/app/notes': 'notes' })
  assert.deepEqual(mount('zone.db')?.writableMounts, ['/app/zone.db'])
})

test('warns about a mount that a node is likely to refuse', (t) => {
  const volumes = ['/var', '/sys', '/run/dbus'].map((source) => ({ type: 'bind', source, target: `/host${source}` }))
  const { notes } = translated(folderWith(t, {}), { exporter: { volumes } })
  assert.deepEqual(
    notes.map((note) => /mounts (\S+)\. It will not start/.exec(note)?.[1]),
    ['/var'],
  )
})

test('refuses a mount that no node would start', (t) => {
  for (const source of ['/', '/dev', '/dev/shm', '/run', '/var/run/']) {
    const volumes = [{ type: 'bind', source, target: '/host', read_only: true }]
    assert.throws(
      () => translated(folderWith(t, {}), { exporter: { volumes } }),
      /services\.exporter\.volumes.* cannot be mounted.*mount only the paths/,
    )
  }
})

test('mounts a secret at an absolute target', (t) => {
  const web = { secrets: [{ source: 'key', target: '/etc/ssl/key.pem' }] }
  const { services } = translated(folderWith(t, {}), { web }, { secrets: { key: { content: 'sesame' } } })
  const { manifest, secrets } = services[0] ?? assert.fail()
  const name = manifest.container?.fileMounts?.['/etc/ssl/key.pem'] ?? assert.fail()
  assert.deepEqual(
    [manifest.container?.files, secrets],
    [{ [name]: `{secret:file-${name}}` }, { [`file-${name}`]: 'sesame' }],
  )
})

test('does not publish an exposed port on a public address', (t) => {
  const web = { ports: [{ host_ip: '0.0.0.0', target: 80, published: '80' }], expose: ['9000'] }
  const { ports, container } = translated(folderWith(t, {}), { web }).services[0]?.manifest ?? {}
  assert.deepEqual([ports, container?.portAddresses], [{ tcp80: 80, tcp9000: 0 }, { tcp80: ['0.0.0.0'] }])
})

test('makes named volumes, writable folders and the mounts of volumes_from volumes of the project', (t) => {
  const folder = folderWith(t, { 'media/logo.png': '' })
  const volume = (source: string | undefined, target: string, more = {}) => ({
    type: 'volume',
    source,
    target,
    ...more,
  })
  const media = { type: 'bind', source: join(folder, 'media'), target: '/media' }
  const { services, notes } = translated(
    folder,
    {
      app: { volumes: [volume('data', '/data'), volume(undefined, '/cache'), media] },
      backup: { volumes_from: ['app:ro'], volumes: [volume('old', '/data', { volume: { subpath: 'a' } })] },
      proxy: { volumes: [{ ...media, read_only: true }, volume(undefined, '/tmp')] },
    },
    { volumes: { data: { name: 'shop_data' }, old: { name: 'archive', external: true } } },
  )
  const shared = { cache: 'app:/cache', media: './media' }
  assert.deepEqual(
    services.map(({ request }) => request.volumes),
    [{ data: 'data', ...shared }, { old: 'archive', ...shared }, { media: './media' }],
  )
  const seeded = { '/media': { readOnly: true, seed: 'media' } }
  assert.deepEqual(
    services.map(({ manifest }) => manifest.container?.volumeOptions),
    [{ '/media': { seed: 'media' } }, { '/cache': { readOnly: true }, '/data': { subpath: 'a' }, ...seeded }, seeded],
  )
  assert.match(
    notes.join('\n'),
    /media is writable.* copied into that volume once[^]*external volume archive .* empty at first/,
  )
})

test('refuses everything that it cannot honour, by name', (t) => {
  const folder = folderWith(t, { 'pg/PG_VERSION': '17' })
  const published = { ports: [{ target: 80, published: '80' }] }
  const refused: [Record<string, object>, RegExp, object?][] = [
    [{ a: {}, b: { volumes_from: ['a'] } }, /services\.b\.volumes_from: a lists no volumes/],
    [{ a: { volumes_from: ['container:old'] } }, /container:old is not a service of this file/],
    [{ a: published, b: published }, /port 80 is also published by a/],
    [{ a: { ...published, deploy: { replicas: 2 } } }, /replicas cannot share/],
    [
      { a: { volumes: [{ type: 'bind', source: join(folder, 'pg'), target: '/w' }] } },
      /pg holds a database.*p2p data import/,
    ],
    [{ a: { stop_signal: 'SIGSTOP' } }, /services\.a\.stop_signal: /],
  ]
  for (const [services, reason, rest] of refused) assert.throws(() => translated(folder, services, rest), reason)
})

test('does not refer to manifest.json when a mounted folder holds credentials or a symbolic link', async (t) => {
  const folder = folderWith(t, { 'conf/server.key': '-----BEGIN PRIVATE KEY-----\n' + 'A'.repeat(64) })
  const volumes = [{ type: 'bind', source: join(folder, 'conf'), target: '/conf', read_only: true }]
  const { manifest } = translated(folder, { web: { volumes } }).services[0] ?? assert.fail()
  const options = { imageOf: async () => imageWith({}), credentialFix: CREDENTIAL_FIX }
  const pack = () => packContainer(folder, manifest, join(folderWith(t, {}), 'bundle'), options)
  assert.match(
    (await pack()).notes?.join() ?? '',
    /server\.key .* use "secrets" in the Compose file instead of a mount$/,
  )
  symlinkSync('/etc', join(folder, 'conf/link'))
  const error = asMountError('web', await pack().catch((failure: unknown) => failure))
  assert.match(String(error), /services\.web\.volumes: "conf\/link" is a symbolic link.*the container needs$/)
})

test('passes on the hostname, the domain name and the update order', (t) => {
  const broker = { hostname: 'mq', domainname: 'shop.example', deploy: { update_config: { order: 'start-first' } } }
  assert.partialDeepStrictEqual(translated(folderWith(t, {}), { broker }).services[0]?.manifest, {
    container: { hostname: 'mq', domainname: 'shop.example', network: { aliases: ['broker', 'mq'] } },
    update: { order: 'start-first' },
  })
})

test('reads the path of an SSH key, which Compose can print only as YAML', async (t) => {
  const docker = `#!/bin/sh
case "$*" in
*json) echo 'json: error calling MarshalJSON for type *types.SSHKey' >&2; exit 1 ;;
*yaml) echo "{ name: shop, services: { web: { build: { context: $PWD, ssh: [default, 'git: /keys/git'] } } } }" ;;
esac`
  const folder = folderWith(t, { docker, 'compose.yaml': '' })
  chmodSync(join(folder, 'docker'), 0o755)
  const stderr = { write: (text: string) => assert.equal(text, '') }
  const cli = { workingDirectory: folder, environment: { PATH: folder }, stderr } as unknown as CliContext
  const project = await readComposeFile(cli, 'compose.yaml')
  const [web] = projectServices('compose.yaml', { project, folder, environment: {} }).services
  assert.deepEqual(web?.manifest.container?.build?.ssh, ['default', 'git=/keys/git'])
})

test('a default deadline grows with the start timeout, and a custom one is kept', async (t) => {
  const docker = `#!/bin/sh\necho '{"name":"shop","services":{"db":{"image":"a","networks":{"default":null}}}}'`
  const folder = folderWith(t, { docker, 'compose.yaml': '' })
  chmodSync(join(folder, 'docker'), 0o755)
  const cli = {
    workingDirectory: folder,
    environment: { PATH: folder },
    stderr: { write() {} },
  } as unknown as CliContext
  const project = await readComposeProject(cli, ['compose.yaml'], {} as never)
  const deadlineAfter = async (deadlineMs: number) => {
    const deployment = { service: 'shop-db', project: 'shop', deadline_ms: deadlineMs, placement: {} }
    const call = async () => ({ artifacts: [], nodes: [], deployments: [{ deployment, instances: [] }] })
    const [db] = await project.members({ call } as never)
    const upload = async () => ({ manifest: { startTimeoutMs: 600_000 } })
    return (await db?.prepare({ upload } as never))?.request.deadline_ms
  }
  assert.equal(await deadlineAfter(120_000), 600_000)
  for (const customMs of [20_000, 300_000, 900_000]) assert.equal(await deadlineAfter(customMs), customMs)
})
