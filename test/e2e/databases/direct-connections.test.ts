/* Apps reach a database on their own machine without the relay. Real clients check where their connections end, whatever happens to the server and its node. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { PORT_REQUESTS, PRIVILEGED_SOURCE_PORT } from '../../../src/base/net/port-table.ts'
import { expectCrash } from '../../support/crashes.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeMachines, type TestMachine } from '../support/namespaces.ts'
import { eventually } from '../support/node-process.ts'
import { connectOn, runOn, startWithApp, untilConnected, untilNoRedirect } from '../support/sql-clients.ts'

const missing = ['network namespaces', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

function pidIn(socket: string): number {
  return Number(/pid=(\d+)/.exec(socket)?.[1])
}

function parentOf(pid: number): number {
  return Number(/\) \S (\d+)/.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'))?.[1])
}

test('an app reaches the database on its machine directly', { skip: missing && `needs ${missing}` }, async (t) => {
  const [machine] = makeMachines(t, 1) as [TestMachine]
  const db = { database: 'postgres:15', container: false }
  const { run, urls, verified } = await startWithApp(t, machine, { db, own: { ...db, settings: { ssl: 'off' } } })
  const [url = '', withOwnTls = ''] = urls
  const nodePid = async (): Promise<number> => pidIn(await runOn(machine, 'ss', '-Hltnp', 'sport', ':8001'))

  await t.test('with and without TLS', async (t) => {
    for (const query of ['?sslmode=disable', '', verified]) await untilConnected(t, machine, url + query)
  })

  await t.test("a server with the user's own TLS settings stays behind the relay", async (t) => {
    assert.equal(await connectOn(t, machine, withOwnTls + verified).isDirect(), false)
  })

  await t.test('connections wait for a server that was killed or restarted, and then follow it', async (t) => {
    const crash = async (pid: number): Promise<void> => {
      process.kill(parentOf(pid), 'SIGKILL')
      process.kill(pid, 'SIGKILL')
    }
    for (const stop of [crash, () => run('restart', 'shop-db')]) {
      const before = await untilConnected(t, machine, url)
      const started = await before.ask('SELECT pg_postmaster_start_time()')
      await stop(pidIn(await before.acceptedBy()))
      assert.equal(await before.ask('SELECT 1'), undefined)

      const next = await connectOn(t, machine, url + verified).ask('SELECT pg_postmaster_start_time()')
      assert.ok(next !== undefined && next !== started)
      await untilConnected(t, machine, url)
    }
  })

  await t.test('a redirect to a closed port refuses nobody', async (t) => {
    const pid = await nodePid()
    process.kill(pid, 'SIGSTOP')
    await request('unredirect', PRIVILEGED_SOURCE_PORT)
    await request('redirect', PRIVILEGED_SOURCE_PORT)
    const waiting = connectOn(t, machine, url).ask('SELECT 1')
    await untilNoRedirect(machine, url)
    process.kill(pid, 'SIGCONT')
    assert.equal(await waiting, '1')
  })

  /** Asks for a redirect from the app's address to a port on which nothing listens. @returns the error code of the request */
  function request(kind: keyof typeof PORT_REQUESTS, from: number, to = 17_999): Promise<string> {
    const script = `const socket = dgram.createSocket({ type: 'udp4', reuseAddr: true }).bind(${from}, '127.0.0.1')
      socket.send(Uint8Array.of(${to >> 8}, ${to & 0xff}), ${new URL(url).port}, '${PORT_REQUESTS[kind]}', (error) => {
        process.stdout.write(error?.code ?? 'ignored')
        socket.close()
      })`
    return runOn(machine, process.execPath, '-e', script)
  }

  await t.test('the redirects of a killed node process end, but its connections continue', async (t) => {
    expectCrash(/SIGKILL/)
    const open = await untilConnected(t, machine, url)
    const pid = await nodePid()
    const shim = parentOf(pid)
    process.kill(shim, 'SIGSTOP')
    process.kill(pid, 'SIGKILL')
    await untilNoRedirect(machine, url)
    assert.equal(await open.ask('SELECT 1'), '1')

    const waiting = connectOn(t, machine, url + verified).ask('SELECT 1')
    process.kill(shim, 'SIGCONT')
    assert.equal(await waiting, '1')
    await untilConnected(t, machine, url + verified)
    assert.equal(await open.ask('SELECT 1'), '1')
  })

  await t.test('the table takes requests only from the privileged port, and only for chosen ports', async () => {
    for (const kind of ['redirect', 'unredirect', 'suspendRedirects'] as const)
      assert.equal(await request(kind, 0), 'ignored')
    assert.equal(await request('redirect', PRIVILEGED_SOURCE_PORT, 22), 'ignored')
  })

  await t.test('redirects return after the firewall was emptied', async (t) => {
    await runOn(machine, 'nft', 'flush', 'ruleset')
    assert.equal(await connectOn(t, machine, url).ask('SELECT 1'), '1')
    await untilConnected(t, machine, url)
  })

  await t.test(
    'a connection that an emptied firewall has broken ends on both sides, and a silent one continues',
    async (t) => {
      const silent = await untilConnected(t, machine, url)
      const locking = await untilConnected(t, machine, url)
      const waiting = await untilConnected(t, machine, url)
      const pidOf = (client: typeof silent) => client.ask('SELECT pg_backend_pid()')
      const waitingPid = Number(await pidOf(waiting))
      await locking.ask('SELECT pg_advisory_lock(1)')
      const result = waiting.ask('SELECT pg_sleep(3600)')
      await eventually(
        () => silent.ask(`SELECT wait_event FROM pg_stat_activity WHERE pid = ${waitingPid}`),
        (event) => event === 'PgSleep',
      )

      // The frozen node cannot put the table back before one client and one server have sent something.
      const pid = await nodePid()
      process.kill(pid, 'SIGSTOP')
      try {
        await runOn(machine, 'nft', 'flush', 'ruleset')
        assert.equal(await locking.ask('SELECT 1'), undefined)
        process.kill(waitingPid, 'SIGTERM')
        await eventually(
          async () => existsSync(`/proc/${waitingPid}`),
          (exists) => !exists,
        )
      } finally {
        process.kill(pid, 'SIGCONT')
      }

      assert.equal(await result, undefined)
      await untilConnected(t, machine, url)
      await eventually(
        () => silent.ask('SELECT pg_try_advisory_lock(1)'),
        (isFree) => isFree === 't',
      )
    },
  )

  await t.test('no redirect counts where every process may use the privileged port', async (t) => {
    await runOn(machine, 'sysctl', '-w', 'net.ipv4.ip_unprivileged_port_start=0')
    await untilConnected(t, machine, url, false)
    await untilNoRedirect(machine, url)

    assert.equal(await request('redirect', PRIVILEGED_SOURCE_PORT), 'EPERM')
    assert.match(await runOn(machine, 'nft', 'list', 'set', 'inet', 'p2p', 'suspended'), /ipv4/)
    assert.equal(await connectOn(t, machine, `${url}?connect_timeout=2`).isDirect(), false)
  })
})
