/* Reads and checks the command line of the test runner. */
import { relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { messageOf } from '../src/base/errors.ts'
import { FEATURES } from './features.ts'
import { filesOf } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')

const USAGE = `npm test                              static checks, unit and simulation tests, and one end-to-end test
npm test -- FEATURE…                  the tests of these features, from every tier
npm test -- FILE…                     these files, without repeats on other platforms
npm run test:ci                       the slow tests of every CI run
npm run test:full                     all slow tests
npm run test:faults [-- NAME…]        all fault scenarios, or these
npm run test:platforms                only the repeats on other platforms, and workers under Wine and QEMU
npm run test:explore [-- PATH…]       generated tests with fresh seeds, for --minutes N (default 10)

--list              print the tests instead of running them
--resume            only slow tests that have not passed on exactly this source
--shard I/N         only the Ith of N parts of about equal duration
--minutes N         start only slow tests that are expected to end within N minutes

npm test -- --flaky                   list the tests that have both failed and passed on one source
npm test -- --save-durations          store the durations for a release, once every slow test has passed on this source`

const TIERS = ['quick', 'ci', 'full', 'platforms', 'faults', 'explore'] as const
/** Options that read the recorded results instead of running tests. */
const REPORTS = ['flaky', 'save-durations'] as const
const SHARDS_MAX = 1_000

const FLAGS = {
  tier: { type: 'string', default: 'quick' },
  help: { type: 'boolean', short: 'h' },
  list: { type: 'boolean' },
  resume: { type: 'boolean' },
  shard: { type: 'string' },
  minutes: { type: 'string' },
  flaky: { type: 'boolean' },
  'save-durations': { type: 'boolean' },
} as const

type Flags = ReturnType<typeof parseArgs<{ options: typeof FLAGS }>>['values']

export interface TestOptions {
  tier: (typeof TIERS)[number]
  /** Features, scenarios or paths, depending on the tier. */
  names: readonly string[]
  /** The files that `npm test -- FILE…` names, relative to the checkout. */
  files: readonly string[]
  list: boolean
  resume: boolean
  /** The index counts from 0. */
  shard: { index: number; count: number } | undefined
  minutes: number | undefined
  report: (typeof REPORTS)[number] | undefined
}

export function usageError(message: string): never {
  console.error(message)
  process.exit(2)
}

export function readOptions(): TestOptions {
  const { values: flags, positionals: names } = parseCommandLine()
  if (flags.help) {
    console.log(USAGE)
    process.exit(0)
  }

  const tier = TIERS.find((each) => each === flags.tier) ?? usageError(`Unknown tier "${flags.tier}".`)
  if (names.length > 0 && ['ci', 'full', 'platforms'].includes(tier))
    usageError(`npm run test:${tier} takes no features or files. Use npm test -- FEATURE, or npm test -- FILE.`)
  checkCombination(tier, flags)

  const report = REPORTS.find((name) => flags[name])
  const others = Object.keys(flags).filter((name) => name !== report && name !== 'tier')
  if (report && (tier !== 'quick' || names.length + others.length > 0))
    usageError(`--${report} runs no test, and takes nothing else. Use npm test -- --${report}.`)

  return {
    tier,
    names,
    files: tier === 'quick' ? namedFiles(names) : [],
    list: flags.list === true,
    resume: flags.resume === true,
    shard: parseShard(flags.shard),
    minutes: parseMinutes(flags.minutes),
    report,
  }
}

function parseCommandLine(): { values: Flags; positionals: string[] } {
  try {
    return parseArgs({ options: FLAGS, allowPositionals: true })
  } catch (error) {
    return usageError(`${messageOf(error)}\n\n${USAGE}`)
  }
}

function checkCombination(tier: TestOptions['tier'], flags: Flags): void {
  const refuse = (names: readonly (keyof Flags)[], reason: string): void => {
    const given = names.find((name) => flags[name] !== undefined)
    if (given) usageError(`--${given} ${reason}.`)
  }

  if (flags.list) refuse(['minutes'], 'does not apply to --list, which runs nothing')
  if (tier !== 'explore') return

  refuse(['list', 'resume', 'shard'], 'does not apply to npm run test:explore')
  if (process.env['P2P_TEST_SEED'] !== undefined)
    usageError('npm run test:explore chooses its own seeds. Unset P2P_TEST_SEED, or use npm test -- FILE.')
}

function namedFiles(names: readonly string[]): string[] {
  const patterns = names.filter((name) => !FEATURES.includes(name))
  const files = patterns.flatMap((pattern) => {
    const matches = filesOf([pattern]).filter((file) => /\.[cm]?[jt]s$/.test(file))
    if (matches.length === 0)
      usageError(`"${pattern}" is neither a feature nor a test file. The features are: ${FEATURES.join(', ')}`)
    return matches.map((file) => relative(root, resolve(root, file)).replaceAll('\\', '/'))
  })

  if (patterns.length > 0 && patterns.length < names.length)
    usageError('Features and files cannot be mixed. Run them separately.')
  return [...new Set(files)]
}

function parseMinutes(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (!/^\d*\.?\d+$/.test(text) || Number(text) === 0)
    usageError(`Invalid --minutes "${text}": expected a positive number.`)
  return Number(text)
}

function parseShard(text: string | undefined): TestOptions['shard'] {
  if (text === undefined) return undefined

  const match = /^(\d+)\/(\d+)$/.exec(text)
  const position = Number(match?.[1])
  const count = Number(match?.[2])
  if (!match || position < 1 || position > count || count > SHARDS_MAX)
    usageError(`Invalid --shard "${text}": expected I/N with I from 1 to N, such as 2/8. N is at most ${SHARDS_MAX}.`)
  return { index: position - 1, count }
}
