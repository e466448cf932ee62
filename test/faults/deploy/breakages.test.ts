/*
 * Breaks example apps as people do, while visitors use them. The seed picks one breakage for each app. P2P_TEST_BREAKAGES=all runs every pair,
 * and a pattern such as "rails|wrong host" runs those that match.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { SANDBOX } from '../../../scripts/parts.ts'
import { getJson, signIn } from '../../e2e/support/node-api.ts'
import { eventually, p2p } from '../../e2e/support/node-process.ts'
import { startVisitedNode } from '../../e2e/support/visited-node.ts'
import { SEED } from '../../support/seed.ts'
import { type Breakage, BREAKAGES, type Code, type Subject, SUBJECTS } from '../support/gallery/breakages.ts'
import { scenario } from '../support/scenario.ts'

const WANTED = process.env['P2P_TEST_BREAKAGES']?.replace(/^all$/, '')

/** What advice could blame, and the only breakage for which it may. */
const TOPICS: [RegExp, Breakage?][] = [
  [/\b(secret|p2p env)/i, 'missing variable'],
  [/\b(database|migration|release:)/i, 'forgotten migration'],
  [/ALLOWED_HOSTS|config\.hosts|this host/, 'wrong host'],
  [/\b(install|dependenc|build)/i, 'missing package'],
  [/\b(volume|scratch|read-only)/i, 'write beside the code'],
  [/\b(deadline|memory|port|localhost|permissions?|health check(?! has not passed)|stop-first|startTimeoutMs)\b/i],
]

function chosenFor(name: string, index: number): Breakage[] {
  return BREAKAGES.filter((breakage, position) =>
    WANTED === undefined
      ? position === (SEED + 2 * index) % BREAKAGES.length
      : new RegExp(WANTED).test(`${name} ${breakage}`),
  )
}

/** Lists what is wrong with the report of a failure. */
function faultsOf(output: string, { breakages }: Subject, breakage: Breakage): string[] {
  const { error, advice } = breakages[breakage]
  const [report = ''] = /^.*(fail|error|exited|responds with|rolling back|rolled back)[^]*/im.exec(output) ?? []
  const blamed = TOPICS.flatMap(([topic, own]) => (own === breakage ? [] : (topic.exec(report)?.[0] ?? [])))
  return [
    error.test(report.split('\n', 2).join(' ')) ? [] : `the first lines lack ${error}`,
    !advice || advice.test(report) ? [] : `the advice lacks ${advice}`,
    blamed.map((word) => `the report mentions "${word}"`),
  ].flat()
}

scenario('breakages', 'a broken version reaches no visitor, and shows its own error', async (cleanup) => {
  const start = { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } }
  const { cwd, cluster, visit, visitDuring } = await startVisitedNode(cleanup, { start })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const pairs = [] as string[]
  const faults = [] as string[]

  async function breakApp(name: string, subject: Subject, chosen: Breakage[]): Promise<void> {
    if (chosen.length === 0) return
    const folder = join(cwd, name)
    const host = `${name}.example`
    const web = { path: '.', hosts: [host], 'healthy-for': '0s', deadline: '3m', ...subject.keys }
    subject.create(folder)
    writeFileSync(join(folder, 'p2p.yaml'), JSON.stringify({ name, services: { web } }))
    const deploy = async (code: Code): Promise<{ code: number; output: string }> => {
      subject.write(folder, code)
      // A terminal shows both streams in the order of their lines.
      const result = await p2p(['deploy', name], { cwd, prefix: ['sh', '-c', 'exec "$@" 2>&1', 'sh'] })
      return { code: result.code, output: result.stdout }
    }
    /** The check does not know this route, so the version is deployed, and the report is a problem. */
    const deployRoute = async (code: Code): ReturnType<typeof deploy> => {
      const deployed = await deploy(code)
      const findProblem = async (): Promise<string> => {
        await setTimeout(2_000)
        const { attention } = await getJson<{ attention: Record<string, string>[] }>(api, '/api/status')
        const found = attention.find(({ title }) => title === `GET /cart is failing on ${host}`)
        return found ? [found['title'], found['detail'], found['remedy']].join('\n') : ''
      }
      // It depends on the timing whether the deploy has seen the route fail.
      const expected = /Not working: Revision \d+ .*GET \/cart is failing/.test(deployed.output) ? 1 : 0
      assert.equal(deployed.code, expected, deployed.output)
      return { ...deployed, output: await eventually(findProblem, Boolean) }
    }
    assert.match((await deploy({})).output, /Checked: \S+ responds with [23]0\d/)
    const status = await eventually(
      () => visit(host),
      (each) => each >= 200 && each < 400,
    )
    for (const breakage of chosen) {
      const isRoute = breakage === 'failing route'
      const work = (isRoute ? deployRoute : deploy)(subject.breakages[breakage])
      const [statuses] = await Promise.all([visitDuring(work, host), isRoute && visitDuring(work, host, '/cart')])
      const { code, output } = await work
      const found = faultsOf(output, subject, breakage)
      if (!isRoute && code !== 1) found.push(`the deploy exited with ${code}`)
      if (statuses.some((each) => each !== status)) found.push(`visitors got ${statuses.join(', ')}`)
      pairs.push(`${name} ${breakage}`)
      faults.push(...found.map((fault) => `${name} ${breakage}: ${fault}`))
      console.log(`# ${name} ${breakage}: ${found.join('; ') || 'passed'}\n${output}`)
    }
  }

  await Promise.all(
    Object.entries(SUBJECTS).map(([name, subject], index) =>
      breakApp(name, subject, chosenFor(name, index)).catch((error) => faults.push(`${name}: ${String(error)}`)),
    ),
  )
  assert.deepEqual(faults, [])
  assert.notEqual(pairs.length, 0, 'P2P_TEST_BREAKAGES matches no pair')
  return `${pairs.length} pairs: ${pairs.join(', ')}`
})
