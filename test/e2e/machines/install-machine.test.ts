import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type BareMachine, makeBareMachine } from '../support/bare-machine.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bootMachine } from '../support/machine.ts'
import { makeMachines, type TestMachine } from '../support/namespaces.ts'
import { type Cleanup, eventually, makeHome, p2p, startNode } from '../support/node-process.ts'

interface Coordinator {
  /** Runs the `p2p` command on its machine. */
  run(...args: string[]): ReturnType<typeof p2p>
  /** Returns the install command for a bare machine, as printed by `p2p token create`. */
  createLine(): Promise<string>
}

async function startCoordinator(t: TestContext, host: TestMachine): Promise<Coordinator> {
  const home = makeHome(t)
  const file = home.config('coordinator-1', { port: 8001, coordinator_mode: true })
  await startNode(t, file, { prefix: host.prefix }).ready()
  const run = (...args: string[]) => p2p(args, { cwd: home.directory, prefix: host.prefix })
  const login = await run('login')
  assert.equal(login.code, 0, login.stderr)
  return {
    run,
    async createLine() {
      const { stdout, stderr } = await run('token', 'create')
      const line = /^ +(curl .*)$/m.exec(stderr)?.[1]
      assert.ok(line !== undefined && line.includes(stdout.trim()), stderr)
      return line
    },
  }
}

interface ShellRun {
  /** Resolves when the output matches. Rejects if the shell exits first. */
  writes(pattern: RegExp): Promise<void>
  /** Resolves with the complete output when the shell exits. */
  ended: Promise<string>
  stop(): Promise<string>
}

/** Runs a command line as if a user had pasted it. */
function paste(t: Cleanup, machine: BareMachine, line: string): ShellRun {
  const [command, ...args] = [...machine.prefix, 'sh', '-c', line]
  const child: ChildProcess = spawn(command as string, args, { stdio: ['ignore', 'pipe', 'pipe'], detached: true })
  let text = ''
  const streams = [child.stdout, child.stderr]
  for (const stream of streams) stream?.on('data', (chunk) => (text += chunk))
  let isOver = false
  const ended = once(child, 'close').then(() => {
    isOver = true
    return text
  })
  const stop = async (): Promise<string> => {
    // Stop the whole process group.
    if (!isOver) process.kill(-(child.pid as number), 'SIGTERM')
    return ended
  }
  t.after(stop)
  return {
    ended,
    stop,
    async writes(pattern) {
      while (!pattern.test(text)) {
        if (isOver) throw new Error(`The shell exited without printing ${pattern}. Output:\n${text}`)
        await Promise.race([ended, ...streams.map((stream) => stream && once(stream, 'data'))])
      }
    },
  }
}

/** Returns the files that an installation has left on the machine. */
function traces({ root }: BareMachine): string[] {
  const places = ['opt', 'etc/p2p-core', 'etc/ld.so.conf.d', 'var/lib', 'usr/local/bin']
  return places.flatMap((place) => (existsSync(join(root, place)) ? readdirSync(join(root, place)) : []))
}

/** Starts a TCP relay that closes each connection after `bytesMax` response bytes. @returns its port */
async function startCuttingRelay(t: Cleanup, target: { host: string; port: number }, bytesMax: number) {
  const server = createServer((near) => {
    const far = connect(target)
    let bytes = 0
    far.on('data', (piece) => {
      bytes += piece.length
      if (bytes > bytesMax) far.destroy()
    })
    far.pipe(near).pipe(far)
    for (const [socket, other] of [[near, far] as const, [far, near] as const]) {
      socket.on('error', () => {}).once('close', () => other.destroy())
    }
  })
  server.listen(0, '0.0.0.0')
  await once(server, 'listening')
  t.after(() => server.close())
  return (server.address() as AddressInfo).port
}

const hasNoHosts = isLeftOut('network namespaces')

test('one command turns a machine without Node.js into a worker', { skip: hasNoHosts }, async (t) => {
  const [first, second] = makeMachines(t, 2) as [TestMachine, TestMachine]
  const coordinator = await startCoordinator(t, first)
  const machine = makeBareMachine(t, second)

  await t.test('rejects a coordinator with a different key and sends it nothing', async () => {
    const line = (await coordinator.createLine()).replace(/sha256[^']*/, `sha256//${'A'.repeat(43)}=`)
    assert.match(await paste(t, machine, line).ended, /^curl: \(90\).*pinned public key/)
    assert.deepEqual(traces(machine), [])
  })

  await t.test('reports a revoked token with the fix and leaves nothing behind', async () => {
    const line = await coordinator.createLine()
    const { stdout } = await coordinator.run('token', 'list', '--output', 'json')
    for (const { token_id: id } of JSON.parse(stdout) as { token_id: string }[]) {
      await coordinator.run('token', 'revoke', id)
    }
    assert.match(await paste(t, machine, line).ended, /p2p: .*Unknown join token.*p2p token create/)
    assert.deepEqual(traces(machine), [])
  })

  await t.test('retries an interrupted download, then reports it and leaves nothing behind', async () => {
    const port = await startCuttingRelay(t, { host: first.controlAddress, port: 8001 }, 1_000_000)
    const line = await coordinator.createLine()
    const output = await paste(t, machine, line.replace(/https:\/\/[^/]+/, `https://${second.testAddress}:${port}`))
      .ended
    assert.match(output, /interrupted \(attempt 3 of 3\)[\s\S]*p2p: cannot download P2P Core.*Run the command again/)
    assert.deepEqual(traces(machine), [])
  })

  await t.test('reports a full disk before downloading anything', async () => {
    const line = `mkdir -p /opt; mount -t tmpfs -o size=20m none /opt; ${await coordinator.createLine()}`
    assert.match(
      await paste(t, machine, line).ended,
      /p2p: \/opt has \d+ MB free, but \d+ MB is required\. Free up space/,
    )
    assert.deepEqual(traces(machine), [])
  })

  const line = await coordinator.createLine()
  await t.test('joins the cluster, and running the command again changes nothing', async () => {
    const run = paste(t, machine, line)
    await run.writes(/Joined the cluster/)
    await eventually(
      async () => {
        const { stdout } = await coordinator.run('nodes', '--output', 'json')
        const nodes = JSON.parse(stdout) as { node_id: string; status: string }[]
        return nodes.map(({ node_id: id, status }) => `${id.replace(/-.*/, '')} ${status}`)
      },
      (nodes) => nodes.join() === 'coordinator alive,worker alive',
    )
    const output = await run.stop()
    for (const place of ['/opt/p2p-core', '/usr/local/bin/p2p', '/etc/p2p-core/node.yaml', '/var/lib/p2p-core']) {
      assert.ok(output.split('Downloading')[0]?.includes(place), `${place} is announced before any change is made`)
    }
    const before = traces(machine)
    const again = paste(t, machine, line)
    await again.writes(/already installed[\s\S]*Joined the cluster/)
    await again.stop()
    assert.deepEqual(traces(machine), before)
  })
})

test('on a systemd machine, the command installs a service that survives a reboot', {
  skip: hasNoHosts || isLeftOut('systemd-nspawn'),
}, async (t) => {
  const [first, second] = makeMachines(t, 2) as [TestMachine, TestMachine]
  const coordinator = await startCoordinator(t, first)
  const machine = await bootMachine(t, { host: second })
  const startOf = async (): Promise<string | undefined> => {
    const { stdout } = await coordinator.run('nodes', '--output', 'json')
    const nodes = JSON.parse(stdout) as { node_id: string; status: string; metadata: { started_at: string } }[]
    return nodes.find((node) => node.node_id !== 'coordinator-1' && node.status === 'alive')?.metadata.started_at
  }
  const line = await coordinator.createLine()
  await machine.must(['sh', '-c', line])
  const started = await eventually(startOf, (time) => time !== undefined)
  const owner = await machine.must(['sh', '-c', 'stat -c %U /proc/$(systemctl show p2p -P MainPID)'])
  assert.equal(owner, 'p2p\n', 'it does not run as root')
  const again = await machine.run(['sh', '-c', line])
  assert.match(again.stderr, /already installed[\s\S]*Nothing to do/)
  await machine.reboot()
  await eventually(startOf, (time) => time !== undefined && time !== started)
})
