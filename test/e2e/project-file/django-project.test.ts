/* Runs the commands of django-project.md, and then changes the database in the ways that docs/guides/databases.md describes. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { RESTIC } from '../../../scripts/parts.ts'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { useWheels } from '../support/django-wheels.ts'
import { isLeftOut } from '../support/left-out.ts'
import { POSTGRES_PROGRAM } from '../support/server-programs.ts'
import { openTerminals, stepsOf } from '../support/walkthrough.ts'

const STEPS = stepsOf(join(import.meta.dirname, 'django-project.md'))

const [, ROTATE_IN_IMAGE = ''] =
  /^```bash\n([^]*?)^```/m.exec(readFileSync(join(import.meta.dirname, '../../../docs/guides/databases.md'), 'utf8')) ??
  []

/** Deploys `db`, which behaves like the PostgreSQL image: it reads the password only once, and trusts its Unix socket. */
const DEPLOY_LIKE_IMAGE = `
cp -r postgres db
sed -i -e '/ALTER ROLE/,+1d' -e 's/--auth=/--auth-local=trust --auth-host=/' -e 's/-k .*/-k "$PGHOST"/' db/start.sh
sed -i 's/"PGPORT"/"PGHOST": "{data}", &/' db/manifest.json
echo first | p2p secrets set db/password
p2p deploy ./db --name db --count 1 --grant net --healthy-for 1s --secret password=db/password
`

/** Deploys a handwritten manifest with a table, and then converts it as docs/guides/databases.md says. */
const CONVERT = `
echo "it's a/password" | p2p secrets set old/password
echo '{ name: old, services: { db: { path: postgres, grant: net, healthy-for: 1s } } }' > p2p.old.yaml
p2p deploy p2p.old.yaml
p2p exec old-db -- sh -c 'PGPASSWORD=$(cat "$PASSWORD") psql -U postgres -h 127.0.0.1 -c "create table kept as select 42"'
sed -i 's/path: postgres, grant: net/database: "postgres:15", secrets: { POSTGRES_PASSWORD: password }/' p2p.old.yaml
p2p deploy p2p.old.yaml
p2p db shell old -- -Atc 'table kept'
`

/** Logs in to a database with the password that its service has been given. */
const logIn = (service: string): string =>
  `p2p exec ${service} -- sh -c 'PGPASSWORD=$(cat "$PASSWORD") psql -U postgres -h 127.0.0.1 -c "select 1"'`

/** The ports on which the nodes of `p2p local` communicate with each other. */
const NODE_PORTS = 'portrange 8001-8003'

function reasonToSkip(): string | false {
  if (isLeftOut('django wheels')) return "Django's wheels are not downloaded"
  if (!existsSync('/usr/lib/postgresql/15/bin/postgres')) return 'PostgreSQL 15 is not installed'
  const missing = ['django-admin', 'gunicorn', 'tcpdump'].find((command) => findCommand(command, '/') === undefined)
  if (missing !== undefined) return `${missing} is not installed`
  if (!existsSync(join(RESTIC.oldest, 'restic'))) return 'restic is not installed'
  return process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'the fixed ports need a network namespace'
}

/** Starts capturing all loopback traffic. @returns a function that stops the capture */
async function startCapture(file: string): Promise<() => Promise<void>> {
  const tcpdump = spawn('tcpdump', ['-i', 'lo', '-Z', 'root', '--immediate-mode', '-B', '65536', '-w', file], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  const closed = once(tcpdump, 'close')
  await once(tcpdump.stderr, 'data')
  return async () => {
    tcpdump.kill('SIGINT')
    await closed
  }
}

/** Requests the guestbook from two clients until `done` settles. @returns every distinct response or error */
async function responsesUntil(done: Promise<unknown>, home: string): Promise<string[]> {
  const finished = new AbortController()
  void done.finally(() => finished.abort())
  const args = ['-sS', '--noproxy', '*', '-m', '60', '--cacert', join(home, '.config/p2p/ca.pem')]
  // Each run of curl opens a new connection and then reuses it.
  const urls = Array<string>(5).fill('https://guestbook.localhost:8443/')
  const seen = new Set<string>()
  const client = async (): Promise<void> => {
    const { stdout, stderr } = await promisify(execFile)('curl', [...args, ...urls]).catch((error: unknown) => ({
      stdout: '',
      stderr: String(error),
    }))
    for (const line of `${stdout}${stderr}`.trimEnd().split('\n')) seen.add(line)
    if (!finished.signal.aborted) await client()
  }
  await Promise.all([client(), client()])
  return [...seen].sort()
}

test('a Django project goes through a migration, a staging environment, a move, a restore and a new password', {
  skip: reasonToSkip(),
}, async (t) => {
  const { home, cwd, shell, keepRunning } = openTerminals(t)
  const [first, ...steps] = STEPS
  assert.equal(first?.script, 'p2p local\n')
  await keepRunning(first.script, /nodes are up/)

  const capture = join(home, 'loopback.pcap')
  const stopCapture = await startCapture(capture)
  t.after(stopCapture)
  let pages = 0
  let duringUpdate: string[] = []
  let folder = cwd
  for (const { script, shown } of steps) {
    const child = shell(script, folder)
    const closed = once(child, 'close')
    const printed = text(child.stdout)
    if (script.includes('city = ')) duringUpdate = await responsesUntil(closed, home)
    const [output, [code]] = await Promise.all([printed, closed])
    assert.equal(code, Number(/# exits with code (\d+)/.exec(script)?.[1] ?? 0), `${script}\n${output}`)
    if (script.includes('\ncd guestbook\n')) folder = join(cwd, 'guestbook')
    if (script.startsWith('p2p init ')) {
      for (const line of shown?.match(/^[^…\n]+$/gm) ?? [])
        assert.ok(output.includes(`\n${line}\n`), `${line}\n${output}`)
      useWheels(folder)
    }
    for (const line of shown?.match(/^(\S+ {3}\| |.+: nothing to change|Skipped: ).*/gm) ?? [])
      assert.ok(output.includes(line), `${line}\n${output}`)
    if (script.startsWith('p2p move ')) assert.match(output, /^Moved: guestbook-db is on worker-2/m)
    if (!script.startsWith('curl ')) continue
    assert.equal(output, shown, script)
    pages++
  }
  assert.equal(pages, 9)
  assert.deepEqual(duringUpdate, ['Guests: Margaret', 'Guests: Margaret (None)'], 'no request fails during the update')

  await stopCapture()
  const packets = (filter: string): Buffer =>
    execFileSync('tcpdump', ['-Z', 'root', '-r', '-', '-w', '-', filter], {
      input: readFileSync(capture),
      maxBuffer: 2 ** 30,
      stdio: 'pipe',
    })
  const betweenNodes = packets(NODE_PORTS)
  const local = packets(`not ${NODE_PORTS}`)
  assert.ok(betweenNodes.length > 1_000_000, 'the capture includes the traffic between nodes')
  for (const plain of ['Margaret', 'guestbook_entry']) {
    assert.ok(local.includes(plain), `${plain} is readable between a program and its own node`)
    assert.ok(!betweenNodes.includes(plain), `${plain} is not readable between nodes`)
  }

  const run = async (script: string): Promise<string> => {
    const child = shell(script)
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')])
    assert.equal(code, 0, `${script}\n${output}`)
    return output
  }
  const lastPage = steps.findLast(({ script }) => script.startsWith('curl '))
  await run(`p2p data export guestbook-db db.tar.gz --yes\n${lastPage?.script.trim()} -d name=Spam`)
  await run('p2p data import guestbook-db db.tar.gz --yes')
  assert.equal(await run(lastPage?.script ?? ''), lastPage?.shown, 'an export of the files restores the database too')
  const rotation = run('p2p db rotate guestbook')
  assert.deepEqual(
    await responsesUntil(
      rotation.catch(() => {}),
      home,
    ),
    [lastPage?.shown?.trim()],
    'no request fails during a rotation',
  )
  await rotation
  await run('p2p rollback guestbook-db')
  assert.equal(await run(lastPage?.script ?? ''), lastPage?.shown, 'the app logs in with the new password')
  mkdirSync(join(cwd, 'postgres'))
  // Two of these servers run at once.
  for (const [name, content] of Object.entries(POSTGRES_PROGRAM))
    writeFileSync(join(cwd, 'postgres', name), content.replace('5432', '0'), { mode: 0o755 })
  assert.match(await run(CONVERT), /\n42\n$/)
  await run(`${DEPLOY_LIKE_IMAGE}${ROTATE_IN_IMAGE}${logIn('db')}`)
})
