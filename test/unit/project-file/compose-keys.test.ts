import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { z } from 'zod'
import { parseComposeProject } from '../../../src/project-file/compose/compose-file.ts'
import { COMPOSE_KEYS } from '../../../src/project-file/compose/compose-keys.ts'
import { PROJECT } from '../../../src/project-file/compose/compose-schema.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import { buildArguments } from '../../../src/project-file/images/build-arguments.ts'
import { withImageDefaults } from '../../../src/builds/packing/image-defaults.ts'
import { parseImageConfig } from '../../../src/bundles/image/bundle-image.ts'

/** The keys of a service in the Compose specification. */
const SPECIFIED =
  `annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs container_name cpu_count cpu_percent
  cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec depends_on deploy develop device_cgroup_rules devices dns
  dns_opt dns_search domainname entrypoint env_file environment expose extends external_links extra_hosts gpus group_add healthcheck hostname image
  init ipc isolation label_file labels links logging mac_address mem_limit mem_reservation mem_swappiness memswap_limit models network_mode networks
  oom_kill_disable oom_score_adj pid pids_limit platform ports post_start pre_stop privileged profiles provider pull_policy pull_refresh_after
  read_only restart runtime scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits
  use_api_socket user userns_mode uts volumes volumes_from working_dir`.split(/\s+/)
const RESOLVED_BY_COMPOSE = ['/include', '/version', 'extends', 'env_file', 'label_file']

/** Translates the output of `docker compose config --format json`. @returns the manifests by service */
function translated(services: Record<string, object>, rest = {}) {
  const all = Object.entries(services).map(([key, service]) => [
    key,
    { image: 'a', networks: { default: null }, ...service },
  ])
  const project = parseComposeProject(
    JSON.stringify({ name: 'shop', services: Object.fromEntries(all), ...rest }),
    'c.yaml',
  )
  const found = projectServices('c.yaml', { project, folder: import.meta.dirname, environment: {} })
  return Object.fromEntries(found.services.map(({ key, manifest }) => [key, manifest]))
}

type JsonSchema = {
  properties?: Record<string, JsonSchema>
  items?: JsonSchema
  additionalProperties?: JsonSchema
  anyOf?: JsonSchema[]
}

function pathsOf({ properties = {}, items, additionalProperties, anyOf = [] }: JsonSchema): string[] {
  const own = Object.entries(properties).flatMap(([key, inner]) => [
    key,
    ...pathsOf(inner).map((path) => `${key}.${path}`),
  ])
  return [...own, ...[items, additionalProperties, ...anyOf].flatMap((inner) => (inner ? pathsOf(inner) : []))]
}

test('decides every key once, and reads exactly the keys that it calls supported', () => {
  const rows = COMPOSE_KEYS.flatMap(([support, keys]) => keys.split(' ').map((key) => ({ support, key })))
  assert.equal(new Set(rows.map(({ key }) => key)).size, rows.length)
  assert.deepEqual(
    SPECIFIED.filter((name) => !rows.some(({ key }) => key === name || key.startsWith(`${name}.`))),
    [],
  )
  const read = pathsOf(z.toJSONSchema(PROJECT, { io: 'input' }) as JsonSchema).map((path) =>
    `/${path}`.replace('/services.', ''),
  )
  const contradicted = rows
    // Only the subnet of `ipam` and the order of `update_config` are used.
    .filter(({ key }) => ![...RESOLVED_BY_COMPOSE, '/networks.ipam', 'deploy.update_config'].includes(key))
    .filter(({ support, key }) => read.includes(key) !== (support === 'supported' || support === 'grant'))
  assert.deepEqual(contradicted, [])
})

test('the guide shows the table of keys', () => {
  const guide = readFileSync(new URL('../../../docs/reference/compose.md', import.meta.url), 'utf8')
  const rows = COMPOSE_KEYS.map(
    ([support, keys, text]) => `| ${keys.replaceAll(/\S+/g, '`$&`').replaceAll(' ', ', ')} | ${support} | ${text} |`,
  )
  assert.deepEqual(guide.match(/^\|.*\| (supported|grant|ignored|refused) \|.*$/gm), rows)
})

test('reports every problem in one run, one per line, by its Compose key', () => {
  const services = {
    a: { post_start: [{ command: ['true'] }], pid: 'service:b', mem_limit: '1024', tmpfs: ['/t:bind'] },
    b: { invented: 1, network_mode: 'container:elsewhere', labels: { 'p2p.installation': 'other' } },
  }
  assert.throws(
    () => translated(services, { networks: { lan: { driver: 'macvlan' } } }),
    ({ message }: Error) => {
      const places = message
        .split('\n')
        .slice(1)
        .map((line) => line.trim().replace(/: .*/, ''))
      const keys = ['a.mem_limit', 'a.pid', 'a.post_start', 'a.tmpfs', 'b.invented', 'b.labels', 'b.network_mode']
      assert.deepEqual(places.sort(), ['networks.lan.driver', ...keys.map((key) => `services.${key}`)])
      assert.doesNotMatch(message, /manifest/)
      return true
    },
  )
})

test('requests a privilege for everything that gives power over the node, and for nothing else', () => {
  const socket = { type: 'bind', source: '/var/run/docker.sock', target: '/var/run/docker.sock', read_only: true }
  const cases: [object, string[] | undefined][] = [
    [{ cap_drop: ['ALL'], cap_add: ['CHOWN'], security_opt: ['no-new-privileges:true'], ipc: 'shareable' }, undefined],
    [{ cap_add: ['cap_net_admin', 'ALL'] }, ['cap=NET_ADMIN', 'cap=ALL']],
    [{ privileged: true, security_opt: ['label=disable'] }, ['privileged', 'unconfined']],
    [{ device_cgroup_rules: ['b 8:* rwm'] }, ['privileged']],
    [{ devices: ['/dev/dri:/dev/dri', { source: 'nvidia.com/gpu=all' }] }, ['gpu', 'device=/dev/dri']],
    [{ deploy: { resources: { reservations: { devices: [{ capabilities: ['gpu'], count: -1 }] } } } }, ['gpu']],
    [{ network_mode: 'host', networks: {}, pid: 'host', userns_mode: 'host' }, ['hostNetwork', 'hostPid', 'hostUsers']],
    [{ volumes: [socket], runtime: 'nvidia' }, ['engineSocket', 'runtime=nvidia']],
    [{ networks: { edge: null, lan: null } }, ['network=proxy', 'subnet=10.9.0.0/24']],
  ]
  const networks = { edge: { external: true, name: 'proxy' }, lan: { ipam: { config: [{ subnet: '10.9.0.0/24' }] } } }
  for (const [a, expected] of cases)
    assert.deepEqual(translated({ a }, { networks })['a']?.permissions?.privileges, expected)
})

test('divides the network, and publishes nothing from an internal one', () => {
  const { web, db, vpn } = translated(
    {
      web: { networks: { default: null, 'back.end': { aliases: ['site'] } } },
      db: { networks: { 'back.end': null }, expose: ['5432'] },
      vpn: { networks: {}, network_mode: 'service:web' },
    },
    { networks: { 'back.end': { internal: true } } },
  )
  assert.deepEqual(web?.container?.network?.segments, {
    default: { aliases: ['web', 'shop-web-1'] },
    'back--end': { aliases: ['web', 'shop-web-1', 'site'], internal: true },
  })
  assert.deepEqual([db?.ports, vpn?.container?.network?.sharedWith], [undefined, 'shop-web'])
})

test('publishes one port at several addresses, and routes hosts to a port that is not for TLS', () => {
  const ports = [
    { target: 443, published: '443', host_ip: '0.0.0.0' },
    { target: 80, published: '8080-8090', host_ip: '192.0.2.1' },
    { target: 80, published: '8080', host_ip: '::1' },
  ]
  const { ports: outer, web, container } = translated({ a: { ports } })['a'] ?? {}
  assert.deepEqual([outer, web], [{ tcp443: 443, tcp80: 8080 }, { port: 'tcp80' }])
  assert.deepEqual(container?.portAddresses, { tcp443: ['0.0.0.0'], tcp80: ['192.0.2.1', '::1'] })
})

test('stops the backend of a proxy first, and lets only a service without ports finish', () => {
  const on = (other: string) => ({ depends_on: { [other]: { condition: 'service_started' } } })
  const { proxy, app, worker } = translated({
    proxy: { expose: ['80'], ...on('app') },
    app: { expose: ['8000'] },
    worker: on('proxy'),
  })
  assert.deepEqual([app?.update, proxy?.update, worker?.update], [{ order: 'stop-first' }, undefined, undefined])
  assert.deepEqual([app?.restart, worker?.restart, app?.stopTimeoutMs], [undefined, { policy: 'on-failure' }, 10_000])
})

test("changes the timing of the image's health check, which never restarts the container", () => {
  const manifest = translated({ a: { healthcheck: { interval: '2s' } } })['a'] ?? assert.fail()
  const config = { Healthcheck: { Test: ['CMD', 'ping'], Retries: 7 } }
  const image = parseImageConfig(
    JSON.stringify({
      os: 'linux',
      architecture: 'amd64',
      config,
      rootfs: { type: 'layers', diff_ids: [`sha256:${'0'.repeat(64)}`] },
    }),
  )
  const { health } = withImageDefaults(manifest, image, { wantsPort: false, isJob: false }).manifest
  assert.partialDeepStrictEqual(health, { command: 'ping', intervalMs: 2_000, failures: 7, restartAfter: 0 })
})

test("builds the image that a worker names, and keeps the build's secrets out of its arguments", () => {
  const build = { context: import.meta.dirname, secrets: [{ source: 'token' }], ssh: ['default'] }
  const { web, worker } = translated(
    { web: { image: 'shop-app', build }, worker: { image: 'shop-app:latest' } },
    { secrets: { token: { environment: 'TOKEN', content: 'sesame' } } },
  )
  assert.deepEqual([worker?.container?.image, worker?.container?.build], [undefined, web?.container?.build])
  assert.deepEqual(buildArguments(web?.container?.build ?? {}, '/', {}), {
    options: ['--secret=id=token,env=P2P_BUILD_SECRET_0', '--ssh=default', '--tag=shop-app'],
    env: { P2P_BUILD_SECRET_0: 'sesame', DOCKER_BUILDKIT: '1' },
  })
})

test('shortens names that are too long, and keeps them apart', () => {
  const names = Object.values(translated({ [`${'a'.repeat(70)}1`]: {}, [`${'a'.repeat(70)}2`]: {} })).map(
    ({ name }) => name,
  )
  assert.deepEqual([new Set(names).size, names[0]?.length], [2, 63])
})

test('names the Compose key of every invalid value, even for a path with a space', () => {
  const web = { user: 'a b', volumes: [{ type: 'bind', source: '/srv', target: '/my data:x' }] }
  assert.throws(() => translated({ web }), {
    message: [
      'Cannot deploy c.yaml, so nothing was changed:',
      '  services.web.volumes: /my data:x must be an absolute path in the container, without ":"',
      '  services.web.user: must be a user name or a numeric user ID',
    ].join('\n'),
  })
})
