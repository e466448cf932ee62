/* What the scenarios on the virtual server do and check. */
import { LAPTOP_ADDRESS, PUBLIC_ADDRESS, patiently, VirtualServer } from './virtual-server.ts'
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { DoctorFinding } from '../../../../src/machines/client/doctor/finding.ts'
import { type Cleanup, P2P, p2pRunner } from '../../../e2e/support/node-process.ts'
import { startPebble } from '../../../e2e/support/pebble.ts'
import { SEED } from '../../../support/seed.ts'
import { picker } from '../round-trip/place.ts'
import { CONTAINER_USER, HOST, writeProject } from './project.ts'

/** The number of power cuts in each command. */
const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)

export class Site {
  readonly server: VirtualServer
  /** The README's first command. Only the certificate authority is another. */
  readonly setup: string[]
  readonly run: (...args: string[]) => Promise<string>
  readonly history: string[] = []
  #orders = 0

  private constructor(server: VirtualServer, acmeDirectory: string) {
    this.server = server
    this.setup = [
      'setup',
      `root@${PUBLIC_ADDRESS}`,
      '--email',
      'ops@shop.example',
      '--acme-directory',
      acmeDirectory,
      '--yes',
    ]
    this.run = p2pRunner({ ...server.laptop, includesStderr: true })
  }

  /** Runs the steps on an empty server. @returns where the power was cut. A failure names that too, and shows the node's log */
  static async use(cleanup: Cleanup, steps: (site: Site) => Promise<void>): Promise<string> {
    const server = new VirtualServer(cleanup)
    const relay = createServer((near) => {
      const far = connect(80, PUBLIC_ADDRESS)
      for (const [from, to] of [[near, far] as const, [far, near] as const])
        from.on('error', () => to.destroy()).pipe(to)
    }).listen(80, '127.0.0.1')
    cleanup.after(() => relay.close())
    const pebble = await startPebble(cleanup, { httpPort: 80, refused: [], name: 'pebble.test' })
    writeFileSync(join(server.laptop.cwd, 'root.pem'), await pebble.issuerRoot())
    await Promise.all([server.boot(), writeProject(cleanup, server.laptop.cwd)])
    // The emulated core would need minutes to install the compilers.
    await server.must('for name in g++ make; do ln -s /bin/false /usr/local/bin/$name; done')
    await server.must('ln -s /bin/true /usr/local/bin/python3')
    await server.must(`echo '${pebble.ca}' | tee /usr/local/share/ca-certificates/pebble.crt /etc/ssl/cert.pem >>/etc/ssl/certs/ca-certificates.crt
      printf '${LAPTOP_ADDRESS} pebble.test\\n127.0.0.1 ${HOST}\\n' >>/etc/hosts; sync`)
    assert.match(
      await server.must(
        'stat -fc %T /sys/fs/cgroup; cat /proc/swaps /sys/module/apparmor/parameters/enabled; ufw status; ! command -v dockerd',
      ),
      /^cgroup2fs\n.*\/swap .*\nY\nStatus: active/s,
    )
    const site = new Site(server, pebble.directory)
    const story = (): string => `Seed ${SEED}: ${site.history.join('; ')}`
    try {
      await steps(site)
    } catch (error) {
      const { stdout } = await server.run('journalctl -u p2p -u docker -n 60 -o cat')
      throw new Error(`${story()}\n${stdout || server.console}`, { cause: error })
    }
    return story()
  }

  /**
   * Runs a command, cuts the power at a generated point, and boots the server. If the command ends first, the power is cut then.
   * @param phases match lines of its output, in order. The point is a moment after one of them
   * @param afterwards runs after each boot
   */
  async cutDuring(
    args: readonly string[],
    phases: [RegExp, ...RegExp[]],
    afterwards?: () => Promise<unknown>,
  ): Promise<void> {
    const { cwd, env } = this.server.laptop
    const pick = picker(phases.join())
    const points = Array.from({ length: ROUNDS }, () => ({
      phase: pick(...phases),
      delayS: pick(0, 0.3, 1, 2, 4, 7, 11),
    }))
    for (const { phase, delayS } of points.toSorted((a, b) => phases.indexOf(a.phase) - phases.indexOf(b.phase))) {
      const child = spawn(process.execPath, [P2P, ...args], {
        cwd,
        env: { ...process.env, ...env },
        stdio: ['ignore', 'pipe', 'pipe'],
        detached: true,
      })
      const exited = once(child, 'exit')
      const reached = Promise.withResolvers<void>()
      const lines: string[] = []
      for (const input of [child.stdout, child.stderr])
        createInterface({ input }).on('line', (line) => {
          lines.push(line)
          if (phase.test(line)) reached.resolve()
        })
      await Promise.race([exited, reached.promise.then(() => setTimeout(delayS * 1_000))])
      const { exitCode } = child
      assert.ok(!exitCode, `p2p ${args[0]} failed without a power cut:\n${lines.join('\n')}`)
      this.history.push(`cut ${args[0]} ${exitCode === 0 ? 'at its end' : `${delayS} s after ${phase}`}`)
      if (exitCode === null) process.kill(-(child.pid as number), 'SIGKILL')
      await this.server.cutPower()
      await this.server.boot()
      await afterwards?.()
    }
  }

  async visit(path: string, method = 'GET'): Promise<string> {
    const trust = ['--cacert', join(this.server.laptop.cwd, 'root.pem'), '--resolve', `${HOST}:443:${PUBLIC_ADDRESS}`]
    const args = [
      '-sS',
      '--fail-with-body',
      '-m',
      '120',
      '--noproxy',
      '*',
      '-X',
      method,
      ...trust,
      `https://${HOST}${path}`,
    ]
    return (await promisify(execFile)('curl', args)).stdout
  }

  /** Waits until the app works without any command, checks its data and their owners, and adds to them. */
  async expectWorking(): Promise<void> {
    const inWorker = (script: string) => p2pRunner(this.server.laptop)('exec', 'shop-worker', '--', 'sh', '-ec', script)
    assert.equal(await patiently(() => this.visit('/orders')), String(this.#orders))
    const found = await patiently(() =>
      inWorker(
        `PGCONNECT_TIMEOUT=30 psql -Atc 'SELECT count(*) FROM orders' "$DATABASE_URL"; touch /files/orders; wc -l </files/orders; find /files -printf '%U\\n' | sort -u`,
      ),
    )
    assert.deepEqual(found.trim().split('\n').map(Number), [this.#orders, this.#orders, CONTAINER_USER])
    this.#orders = Number(await this.visit('/orders', 'POST'))
    await inWorker('echo order >>/files/orders; sync /files/orders /files')
  }

  /** Returns the warnings and problems of `p2p doctor` on the server, except the one that Debian 13's own Docker always gets. */
  async doctor(): Promise<DoctorFinding[]> {
    const { stdout, stderr } = await this.server.run('p2p doctor -o json')
    assert.notEqual(stdout, '', stderr)
    const findings = JSON.parse(stdout) as DoctorFinding[]

    // The server's package source lacks this package.
    const updates = findings.find(({ check }) => check === 'Security updates')
    assert.equal(updates?.detail, 'off, because unattended-upgrades is not installed')
    // The nftables of user-mode Linux lacks IPv4, so the rule for programs' ports cannot be installed.
    return findings
      .filter((finding) => finding !== updates && finding.check !== 'Program ports')
      .filter(({ result, remedy }) => /warning|problem/.test(result) && !remedy?.startsWith('upgrade to Docker 28'))
  }
}
