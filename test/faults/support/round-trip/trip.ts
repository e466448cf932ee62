import { startEngine } from '../../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { type Cleanup, eventually, freePort, p2p, p2pRunner } from '../../../e2e/support/node-process.ts'
import { SEED } from '../../../support/seed.ts'
import type { Access, Database, Form, Pick, Variant } from './database.ts'
import { container, program, type Project } from './deployment.ts'
import { answer, awkward, inEachForm, NEVER, type Place, startPlace } from './place.ts'

const DIFFERENCES_MAX = 20
const WRITE_PAUSE_MS = 250

/** Lines of a description that may differ, and what the commands must have said for that. */
const EXCUSES: [line: RegExp, said: RegExp][] = [
  [/^(?:setting|postgresql\.conf) /, /keeps its own settings/],
  [/^postgresql\.conf /, /leaves out changes to postgresql\.conf/],
  [/^persisted\b/, /leaves out .*SET PERSIST/],
  [/^history\b/, /leaves out .*history of .*system-versioned tables/],
  [/^account /, /keeps its own users/],
  [/^(?:table|index) shop\.obsolete /, /Collections that the init scripts .* create exist/],
]

interface Status {
  name: string
  node_id: string
  has_data: boolean
}

interface Deployed extends Access, Project {
  name: string
}

/** Takes a database through a backup and two restores in each of its forms, and compares what arrives with the original. */
export async function roundTrip(cleanup: Cleanup, database: Database): Promise<string> {
  const { image, forms } = database
  const place = await startPlace(cleanup, await startEngine('docker'), image, ['w1'])
  await inEachForm(image.name, forms, (form, pick) => travel(place, database, form, pick))
  return `seed ${SEED}: ${forms.join(', ')}`
}

async function travel({ engine, cli }: Place, { image, vary }: Database, form: Form, pick: Pick): Promise<void> {
  const run = p2pRunner({ ...cli, includesStderr: true })
  const variant = vary(form, pick)
  const writeProject =
    form === 'program' ? program(image, variant, pick) : container(engine, image, variant, pick, form)
  const inside = (project: Deployed, script: string) =>
    p2pRunner(cli)('exec', `${project.name}-db`, '--', 'sh', '-ec', script)
  const files = async (project: Deployed): Promise<string[]> => {
    const script = project.writable.map((path) => `cat "${path}/note.txt" 2>/dev/null || echo missing`)
    return (await inside(project, script.join('\n'))).trim().split('\n')
  }
  const deploy = async (name: string): Promise<Deployed> => {
    const passwords = { root: awkward(pick, `root of ${name}`), app: awkward(pick, `app of ${name}`) }
    const access = { passwords, port: await freePort() }
    const project = { name, ...access, ...(await writeProject(join(cli.cwd, name), access)) }
    for (const [secret, input] of Object.entries(project.secrets))
      await p2p(['secrets', 'set', secret], { ...cli, input })
    await run('deploy', ...project.deploy, '--healthy-for', '1s', '--deadline', '10m')
    await answer(() => variant.ping(project))
    await inside(project, project.writable.map((path) => `echo ${name} >"${path}/note.txt"`).join('\n'))
    return project
  }
  const [production, staging] = await Promise.all([deploy(form), deploy(`${form}-staging`)])
  await variant.fill(production)
  await variant.write(production)
  const original = await variant.describe(production)

  const status = async () =>
    (JSON.parse(await p2pRunner(cli)('backups', '-o', 'json')) as Status[]).find(({ name }) => name === `${form}-db`)
  const place = await eventually(status, (found) => found?.has_data === true)
  const settings = await run('backups', 'set', form, '--to', 'node:w1', '--cron', NEVER, ...variant.flags)
  assert.match(settings, variant.method)
  const [written = 0] = await numbers(variant, production)
  const backup = await whileWriting(variant, production, run('backups', 'run', form))

  /** @param said by the restore. @param own what a file has if it was left as it is */
  const compare = async (project: Deployed, said: string, own: string): Promise<void> => {
    const [length = 0, last, otherLength = 0, otherLast] = await answer(() => numbers(variant, project))
    assert.ok(Math.min(length, otherLength) >= written, `${length} and ${otherLength} of ${written} numbers`)
    assert.deepEqual([last, otherLast], [length, variant.isTransactional ? length : otherLength])
    const before = new Set(original)
    const after = new Set(await variant.describe(project))
    const listed = settings + backup + said
    const isUnlisted = (line: string): boolean =>
      !EXCUSES.some(([kind, excuse]) => kind.test(line) && excuse.test(listed))
    const lost = [...before.difference(after)].filter(isUnlisted)
    const added = [...after.difference(before)].filter(isUnlisted)
    for (const [index, content] of (await files(project)).entries()) {
      const path = project.writable[index] as string
      if (content !== form && !isListed(listed, path, content === own)) lost.push(`${path}/note.txt is ${content}`)
    }
    const differences = [...lost.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)]
    assert.ok(differences.length === 0, [project.name, ...differences.slice(0, DIFFERENCES_MAX), listed].join('\n'))
    await variant.write(project)
  }

  const intoStaging = async (): Promise<void> => {
    const restore = run('backups', 'restore', form, '--into', staging.name, '--yes')
    if (variant.refusal) return assert.rejects(restore, variant.refusal)
    await compare(staging, await restore, staging.name)
    if (variant.hasPassword) await assert.rejects(variant.lists({ ...staging, passwords: production.passwords }))
  }
  await intoStaging()
  const other = place?.node_id === 'w1' ? 'c1' : 'w1'
  await compare(production, await run('backups', 'restore', form, '--node', other, '--yes'), 'missing')
  assert.equal((await status())?.node_id, other)
}

/** A file may only vanish if the user was told so. Otherwise it must stay as it is. */
function isListed(said: string, path: string, isAsItWas: boolean): boolean {
  const place = path === '$P2P_DATA' ? '(?:note\\.txt|its data directory)' : path === '/exports' ? '[/-]exports' : path
  return said
    .split('\n')
    .some(
      (line) =>
        new RegExp(place).test(line) &&
        (isAsItWas ? /not in the backups|leaves/ : /only in the previous data/).test(line),
    )
}

async function numbers(variant: Variant, access: Access): Promise<number[]> {
  return ((await variant.lists(access)).match(/\d+/g) ?? []).map(Number)
}

/** A write fails while the service is stopped for a backup of its files. */
async function whileWriting<T>(variant: Variant, access: Access, work: Promise<T>): Promise<T> {
  const ended = work.then(
    () => true,
    () => true,
  )
  do await variant.write(access).catch(() => {})
  while (!(await Promise.race([ended, pause(WRITE_PAUSE_MS, false)])))
  return work
}
