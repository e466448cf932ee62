import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite, test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { NODE_SECRETS } from '../../../src/config/environment.ts'
import { StorageError } from '../../../src/base/errors.ts'
import type { PlotFileFacts, StorageCheck, StorageTools } from '../../../src/client/storage-tools.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { README_COORDINATOR, README_WORKER } from '../config/readme-samples.ts'
import { fakeUser, type FakeUser } from './fake-context.ts'

const CHECK: StorageCheck = { sequence: 41, entries: 7, sizeBytes: 2048, tornBytes: 0 }
const PLOT: PlotFileFacts = { path: '/p', sizeBytes: 3347, mode: '0600', fingerprint: '0123456789abcdef' }

/** A user with the README's configuration and storage tools that record their calls. */
function keeper(t: TestContext, more: Partial<StorageTools> = {}): { user: FakeUser; asked: unknown[][] } {
  const user = fakeUser(t)
  mkdirSync(join(user.folder, 'config'))
  writeFileSync(join(user.folder, 'config/coordinator.yaml'), README_COORDINATOR)
  writeFileSync(join(user.folder, 'config/worker.yaml'), README_WORKER)
  const asked: unknown[][] = []
  const note =
    <T>(name: string, answer: T) =>
    async (...words: unknown[]): Promise<T> => {
      asked.push([name, ...words])
      return answer
    }
  const tools: StorageTools = {
    verify: note('verify', CHECK),
    repair: note('repair', CHECK),
    list: note('list', [{ key: 'pki/issued/01', sizeBytes: 900, revision: 3 }]),
    backup: note('backup', { revision: 41, entries: 7, sizeBytes: 2048, asOfMs: Date.UTC(2026, 0, 2, 3, 4, 5) }),
    drill: note('drill', { entries: 7, revision: 41, sizeBytes: 2048, cluster: 'p2p-1', fingerprint: '3f0a' }),
    restore: note('restore', CHECK),
    restoreNewest: note('restoreNewest', {
      ...CHECK,
      found: { name: 'p2p-1-000009.vault', from: '/mnt/nas', unasked: ['/mnt/usb: it is not mounted'] },
    }),
    rekey: note('rekey', undefined),
    recoverCoordinator: note('recoverCoordinator', { removed: ['w1', 'w2'] }),
    importArchive: note('importArchive', {
      imported: [{ from: 'certs/a.cer', to: 'legacy/certs/a.cer', sizeBytes: 5 }],
      recoveryKey: undefined,
    }),
    generatePlot: note('generatePlot', PLOT),
    plotInfo: note('plotInfo', PLOT),
    ...more,
  }
  user.context = { createStorageTools: () => tools }
  return { user, asked }
}

const CONFIG = ['--config', 'config/coordinator.yaml']

test('p2p coordinators recover acts only after confirmation, and names the next step', async (t) => {
  const { user, asked } = keeper(t)
  assert.equal((await user.run('coordinators', 'recover', ...CONFIG)).code, 2)
  assert.equal(asked.length, 0)
  const { code, stderr } = await user.run('coordinators', 'recover', ...CONFIG, '--yes')
  assert.equal(code, 0, stderr)
  assert.match(stderr, /is now the only coordinator\. Removed: w1, w2\.\n.*p2p recovery/)
  assert.deepEqual(asked[0]?.[2], { kind: 'plot' })
})

function access(user: FakeUser, unlock: object = { kind: 'plot' }): object {
  return {
    storagePath: join(user.folder, 'data/coordinator/vault'),
    plotFile: join(user.folder, 'dist/services/plot'),
    unlock,
  }
}

suite('p2p config', () => {
  test('check shows a valid configuration as a table, JSON and YAML', async (t) => {
    const { user } = keeper(t)
    const table = await user.run('config', 'check', 'config/worker.yaml')
    assert.equal(table.code, 0)
    assert.match(table.output, /^node_id +worker-1$/m)
    assert.match(table.output, /^gossip_interval_max +30$/m)
    assert.equal(table.stderr, 'config/worker.yaml is valid\n')
    const json = JSON.parse((await user.run('config', 'check', 'config/worker.yaml', '-o', 'json')).output) as object
    assert.deepEqual(parse((await user.run('config', 'check', 'config/worker.yaml', '-o', 'yaml')).output), json)
    assert.equal((json as { gossipIntervalMsMax: number }).gossipIntervalMsMax, 30_000)
  })

  test('check redacts secrets in every key', async (t) => {
    const { user } = keeper(t)
    const settings = {
      coordinator_mode: true,
      redis_enabled: true,
      backup: { every: '6h', to: ['s3://bucket/p2p', '/mnt/nas'] },
      alerts: {
        webhooks: ['https://hooks.test/CANARY'],
        heartbeat: 'https://alive.test/CANARY',
        email: { host: 'mail.test', from: 'a@mail.test', to: ['b@mail.test'], user: 'a' },
      },
      oidc: { issuer: 'https://id.test', client_id: 'x', roles: { a: 'admin' } },
      acme: { directory: 'https://ca.test/dir', key_id: 'k' },
      otlp_endpoint: 'https://otlp.test',
    }
    writeFileSync(join(user.folder, 'all.yaml'), JSON.stringify(settings))
    for (const name of NODE_SECRETS) user.environment[name] = 'CANARYCANARYCANARYCANARYCANARYCANARY'
    user.environment['P2P_REDIS_URL'] = 'redis://:CANARY@redis.test:6379'
    user.environment['P2P_OTLP_HEADERS'] = 'authorization=CANARY'
    for (const form of ['table', 'json', 'yaml']) {
      const { code, output, stderr } = await user.run('config', 'check', 'all.yaml', '-o', form)
      assert.equal(code, 0, stderr)
      assert.doesNotMatch(output + stderr, /CANARY/)
      assert.match(output, /s3:\/\/bucket\/p2p/)
      assert.match(output, /hooks\.test/)
      assert.doesNotMatch(output, /\[object/)
      if (form === 'table') assert.match(output, /^backup\.every +6h$/m)
    }
  })

  test('check reports every error as file:line:column and exits with 2', async (t) => {
    const { user } = keeper(t)
    writeFileSync(join(user.folder, 'bad.yaml'), 'prot: 1\nport: "8001"\n')
    const { code, output, stderr } = await user.run('config', 'check', 'bad.yaml')
    assert.equal(code, 2)
    assert.equal(output, '')
    assert.match(stderr, /^bad\.yaml:1:1: unknown key "prot"; did you mean port\?$/m)
    assert.match(stderr, /^bad\.yaml:2:7: port: expected/m)
    assert.match(stderr, /^bad\.yaml:1:1: coordinator_addresses is missing/m)
    assert.match(stderr, /\(P2P_CONFIG_INVALID\)/)
  })

  test('check never shows the password in a Redis URL', async (t) => {
    const { user } = keeper(t)
    user.environment.P2P_REDIS_URL = 'redis://me:hunter2@cache:6379'
    for (const format of ['table', 'json', 'yaml']) {
      const { output } = await user.run('config', 'check', 'config/worker.yaml', '-o', format)
      assert.match(output, /redis:\/\/me:.*@cache:6379/)
      assert.doesNotMatch(output, /hunter2/)
    }
  })

  test('keys lists every key', async (t) => {
    const { user } = keeper(t)
    const keys = JSON.parse((await user.run('config', 'keys', '-o', 'json')).output) as { key: string }[]
    assert.ok(keys.some(({ key }) => key === 'rate_limit_rpc_burst'))
    assert.match((await user.run('config', 'keys')).output, /^KEY +DEFAULT +DESCRIPTION\nnode_id /)
  })
})

suite('p2p plot', () => {
  test('generate and info use the default path, --file or the configuration', async (t) => {
    const { user, asked } = keeper(t)
    const { code, output, stderr } = await user.run('plot', 'generate')
    assert.equal(code, 0)
    assert.match(output, /^Fingerprint +0123456789abcdef$/m)
    assert.match(stderr, /Back up the key file/)
    await user.run('plot', 'info', '--file', 'my/plot')
    await user.run('plot', 'info', ...CONFIG)
    assert.deepEqual(
      asked.map(([name, path]) => [name, path]),
      [
        ['generatePlot', join(user.folder, 'dist/services/plot')],
        ['plotInfo', join(user.folder, 'my/plot')],
        ['plotInfo', join(user.folder, 'dist/services/plot')],
      ],
    )
    assert.equal((await user.run('plot', 'info', ...CONFIG, '--file', 'x')).code, 2)
  })

  test('reports progress in steps on stderr only', async (t) => {
    const { user } = keeper(t, {
      generatePlot: async (_file, onProgress) => {
        for (const fraction of [0, 0.04, 0.2, 1]) onProgress(fraction, 'Making the key file')
        return PLOT
      },
    })
    const { output, stderr } = await user.run('plot', 'generate', '-o', 'json')
    assert.deepEqual(JSON.parse(output), PLOT)
    assert.match(
      stderr,
      /^CPU: \d+ × .+\nMaking the key file 0 %\nMaking the key file 20 %\nMaking the key file 100 %\nBack up/,
    )
  })

  test("exits with the error's exit code", async (t) => {
    const { user } = keeper(t, {
      plotInfo: () =>
        Promise.reject(new StorageError('P2P_STORAGE_PLOT_PERMISSIONS', 'the key file is open to others; chmod 600')),
    })
    const { code, stderr } = await user.run('plot', 'info')
    assert.equal(code, 77)
    assert.equal(stderr, 'error: the key file is open to others; chmod 600\n(P2P_STORAGE_PLOT_PERMISSIONS)\n')
  })
})

suite('p2p storage', () => {
  test('each command opens the configured vault with the requested key', async (t) => {
    const { user, asked } = keeper(t)
    user.environment.P2P_PASSWORD = 'the password'
    const byPassword = access(user, { kind: 'password', password: 'the password' })
    assert.match((await user.run('storage', 'verify', ...CONFIG)).output, /^Last commit +41$/m)
    assert.match(
      (await user.run('storage', 'list', 'pki/', ...CONFIG, '--use-plot-auth')).output,
      /pki\/issued\/01 +900 B +3/,
    )
    assert.match(
      (await user.run('storage', 'backup', 'copy.bin', ...CONFIG)).stderr,
      /7 entries, 2\.0 KiB, up to commit 41 .*acknowledged by 2026-01-02T03:04:05/,
    )
    assert.equal((await user.run('storage', 'restore', 'copy.bin', ...CONFIG, '--storage', 'other')).code, 0)
    assert.equal((await user.run('storage', 'repair', '--to-seq', '41', '--yes', ...CONFIG)).code, 0)
    const config = loadConfig({ file: CONFIG[1], environment: user.environment, workingDirectory: user.folder })
    assert.deepEqual(asked, [
      ['verify', byPassword],
      ['list', access(user), 'pki/'],
      ['backup', byPassword, join(user.folder, 'copy.bin'), config],
      ['restore', { ...byPassword, storagePath: join(user.folder, 'other') }, join(user.folder, 'copy.bin')],
      ['repair', byPassword, 41],
    ])
  })

  test('restores the newest backup from the configured locations if no file is given', async (t) => {
    const { user, asked } = keeper(t)
    assert.equal((await user.run('storage', 'restore', ...CONFIG)).code, 2, 'there are none')
    writeFileSync(
      join(user.folder, 'config/backed-up.yaml'),
      'coordinator_mode: true\nbackup: {every: 6h, to: /mnt/nas}\n',
    )
    const { code, stderr } = await user.run(
      'storage',
      'restore',
      '--config',
      'config/backed-up.yaml',
      '--cluster',
      'p2p-1',
    )
    assert.equal(code, 0, stderr)
    assert.match(
      stderr,
      /from p2p-1-000009\.vault in \/mnt\/nas: 7 entries\nA newer backup may exist in \/mnt\/usb: it is not/,
    )
    const [, , backup, cluster] = asked.at(-1) as [string, object, { places: { path: string }[] }, string]
    assert.deepEqual([backup.places[0]?.path, cluster], ['/mnt/nas', 'p2p-1'])
  })

  test('exits with 78 and the location of the corruption', async (t) => {
    const { user } = keeper(t, {
      verify: () =>
        Promise.reject(new StorageError('P2P_STORAGE_DAMAGED', 'vault: record 12 at offset 9000 is not authentic')),
    })
    const { code, stderr } = await user.run('storage', 'verify', ...CONFIG)
    assert.equal(code, 78)
    assert.match(stderr, /offset 9000/)
  })

  test('repair prompts first and requires --yes without a terminal', async (t) => {
    const { user, asked } = keeper(t)
    user.typed = ['n\n']
    assert.equal((await user.run('storage', 'repair', '--to-seq', '5', ...CONFIG)).code, 2)
    user.typed = []
    assert.match((await user.run('storage', 'repair', '--to-seq', '5', ...CONFIG)).stderr, /use --yes/)
    assert.deepEqual(asked, [])
    user.typed = ['yes\n']
    assert.equal((await user.run('storage', 'repair', '--to-seq', '5', ...CONFIG)).code, 0)
    assert.equal(asked.length, 1)
  })

  test('rekey takes exactly one new key', async (t) => {
    const { user, asked } = keeper(t, {
      rekey: async (_access, next) => {
        asked.push(['rekey', next])
        return next.kind === 'recovery' ? 'RK-2' : undefined
      },
    })
    assert.equal((await user.run('storage', 'rekey', ...CONFIG)).code, 2)
    assert.equal((await user.run('storage', 'rekey', ...CONFIG, '--new-plot', 'p', '--new-password')).code, 2)
    await user.run('storage', 'rekey', ...CONFIG, '--new-plot', 'p')
    user.typed = ['new password\r', 'new password\r']
    await user.run('storage', 'rekey', ...CONFIG, '--new-password')
    user.typed = []
    const { output } = await user.run('storage', 'rekey', ...CONFIG, '--new-recovery-key')
    assert.equal(output, 'RK-2\n')
    assert.deepEqual(asked, [
      ['rekey', { kind: 'plot', plotFile: join(user.folder, 'p') }],
      ['rekey', { kind: 'password', password: 'new password' }],
      ['rekey', { kind: 'recovery' }],
    ])
  })

  test('import unlocks the archive with its own key file or password', async (t) => {
    const { user, asked } = keeper(t)
    const { output } = await user.run('storage', 'import', 'p2p_coordinator.bin', ...CONFIG)
    assert.match(output, /certs\/a\.cer +legacy\/certs\/a\.cer +5 B/)
    await user.run('storage', 'import', 'a.bin', ...CONFIG, '--archive-plot', 'old/plot')
    user.environment.P2P_ARCHIVE_PASSWORD = 'old password'
    await user.run('storage', 'import', 'a.bin', ...CONFIG)
    const plotFile = join(user.folder, 'dist/services/plot')
    assert.deepEqual(
      asked.map(([, , archive]) => archive),
      [
        { file: join(user.folder, 'p2p_coordinator.bin'), unlock: { kind: 'plot' }, plotFile },
        { file: join(user.folder, 'a.bin'), unlock: { kind: 'plot' }, plotFile: join(user.folder, 'old/plot') },
        { file: join(user.folder, 'a.bin'), unlock: { kind: 'password', password: 'old password' }, plotFile },
      ],
    )
    assert.equal(
      (await user.run('storage', 'import', 'a.bin', ...CONFIG, '--archive-plot', 'p', '--archive-password')).code,
      2,
    )
  })

  test('exits with 1 on an unexpected error and prints the stack on request', async (t) => {
    const { user } = keeper(t, { verify: () => Promise.reject(new TypeError('x is not a function')) })
    const { code, stderr } = await user.run('storage', 'verify', ...CONFIG)
    assert.equal(code, 1)
    assert.match(stderr, /x is not a function\n.*P2P_STACK=1/)
    assert.doesNotMatch(stderr, /\n\s*at /)
    user.environment['P2P_STACK'] = '1'
    assert.match((await user.run('storage', 'verify', ...CONFIG)).stderr, /x is not a function[\s\S]*\n\s*at /)
  })
})
