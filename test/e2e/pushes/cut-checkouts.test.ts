/* Cuts the connections between real git and Gitea at generated offsets. A checkout must then succeed, or fail in a way that is retried. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { systemClock } from '../../../src/platform/index.ts'
import { tryChild } from '../../../src/platform/os/index.ts'
import { AttemptLog } from '../../../src/pushes/coordinator/jobs/attempt-log.ts'
import { checkOut, type JobSandbox } from '../../../src/pushes/coordinator/jobs/check-out.ts'
import { generateDeployKey, publicKeyLine } from '../../../src/pushes/coordinator/repositories/deploy-key.ts'
import { type Remote, scanHostKeys } from '../../../src/pushes/coordinator/repositories/git-remote.ts'
import { fc } from '../../support/fast-check.ts'
import { IS_EXPLORING } from '../../support/seed.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'

const CUTS = Number(process.env['P2P_TEST_ROUNDS'] ?? (IS_EXPLORING ? 100 : 30))

interface Cut {
  /** Counts the server's bytes on all connections. */
  offset: number
  isReset: boolean
  /** Whether later connections are cut too. */
  staysDown: boolean
}

const NO_CUT: Cut = { offset: Number.POSITIVE_INFINITY, isReset: false, staysDown: false }

/** Forwards connections to a server on loopback. @returns the URL that leads through it */
async function startRelay(t: TestContext, serverUrl: string) {
  const url = new URL(serverUrl)
  const port = Number(url.port)
  const state = { cut: NO_CUT, sentBytes: 0 }

  const relay = createServer((client) => {
    const server = connect(port, url.hostname)
    client.pipe(server, { end: false })
    client.on('error', () => {}).on('close', () => server.destroy())
    server.on('error', () => {}).on('close', () => client.end())

    server.on('data', (chunk: Buffer) => {
      const { offset, isReset, staysDown } = state.cut
      const leftBytes = Math.max(0, offset - state.sentBytes)
      state.sentBytes += chunk.length
      if (chunk.length <= leftBytes) return void client.write(chunk)

      if (!staysDown) state.cut = NO_CUT
      client.write(chunk.subarray(0, leftBytes))
      if (isReset) client.resetAndDestroy()
      server.destroy()
    })
  })
  await once(relay.listen(0, url.hostname), 'listening')
  t.after(() => void relay.close())

  url.port = String((relay.address() as AddressInfo).port)
  return { url: new URL('/team/shop.git', url), state }
}

test('a checkout is retried after a broken connection, but not after a refusal', { skip: NO_FORGE }, async (t) => {
  const forge = await startGitea(t)
  const home = temporaryDirectory(t)
  const { git, create, push } = await gitClient(forge, home)
  const [text = ''] = fc.sample(fc.base64String({ minLength: 4_000, maxLength: 4_000 }), 1)
  await create('theme')
  await push('theme', 'Add a theme', { 'style.css': text })
  await create('shop')
  await git('shop', 'lfs', 'install', '--local')
  await git('shop', 'lfs', 'track', '*.bin')
  await git('shop', 'submodule', 'add', '../theme.git', 'theme')
  const head = await push('shop', 'Open the shop', { 'index.html': text, 'large.bin': text })

  const deployKey = generateDeployKey()
  for (const name of ['shop', 'theme'])
    await forge.api(`repos/team/${name}/keys`, { title: name, key: publicKeyLine(deployKey, name), read_only: true })

  async function check(remote: Remote, commit = head) {
    const log = new AttemptLog(systemClock)
    const run: JobSandbox['run'] = async ({ command: [file = '', ...args], env }) => {
      const cwd = mkdtempSync(join(home, 'job-'))
      const all = { ...variablesFor(forge), ...env, GIT_SSL_CAINFO: forge.certificateFile }
      const { error, stdout, stderr } = await tryChild(file, args, { cwd, env: all })
      log.write(stderr)
      return { code: Number(error?.code ?? 0), output: stdout, isTruncated: false }
    }

    const result = await checkOut({ home, run }, { remote, commit, log })
    log.close()
    const outcome = result.kind === 'checkout' ? 'done' : result.isTemporary ? 'retried' : 'failed'
    return { outcome, output: log.read().lines.join('\n') }
  }

  for (const serverUrl of [forge.url, forge.sshUrl]) {
    const { url, state } = await startRelay(t, serverUrl)
    const isSsh = url.protocol === 'ssh:'
    const remote: Remote = isSsh
      ? { url: url.href, deployKey, hostKeys: await scanHostKeys(url, t.signal) }
      : { url: url.href, token: forge.token, hostKeys: [] }

    await t.test(`cuts of ${url.protocol}`, async (t) => {
      state.sentBytes = 0
      const whole = await check(remote)
      assert.equal(whole.outcome, 'done', whole.output)

      const cuts = fc.record({ offset: fc.nat(state.sentBytes), isReset: fc.boolean(), staysDown: fc.boolean() })
      const failures: string[] = []
      let retries = 0
      for (const cut of fc.sample(fc.noBias(cuts), CUTS)) {
        Object.assign(state, { cut, sentBytes: 0 })
        const { outcome, output } = await check(remote)
        if (outcome === 'failed') failures.push(`${JSON.stringify(cut)}\n${output}`)
        if (outcome === 'retried') retries++
      }
      state.cut = NO_CUT

      t.diagnostic(`${retries} of ${CUTS} retried, ${failures.length} failed`)
      assert.equal(failures.length, 0, failures.join('\n\n'))
      assert.ok(retries > 0)
    })

    await t.test(`refusals over ${url.protocol}`, async () => {
      const stranger = isSsh ? { deployKey: generateDeployKey() } : { token: 'f'.repeat(40) }
      const refusals = [
        await check({ ...remote, ...stranger }),
        await check({ ...remote, url: remote.url.replace('shop', 'missing') }),
        await check(remote, 'f'.repeat(40)),
      ]
      for (const { outcome, output } of refusals) assert.equal(outcome, 'failed', output)
    })
  }
})
