/* Reads and checks the command line of the test runner. */
import { relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { messageOf } from '../src/base/errors.ts'
import { FEATURES } from './features.ts'
import { filesOf } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')

const USAGE = `npm test                              static checks, unit and simulation tests, and one end-to-end test
npm test -- FEATURE…                  the tests of these features, from every tier
npm test -- FILE…                     these files, without retries or repeats on other platforms
npm run test:full [-- all]            the slow tests that CI chooses, or all of them
npm run test:faults [-- all | NAME…]  only fault scenarios; by default, those that CI chooses
npm run test:platforms                only the repeats on other platforms, and workers under Wine and QEMU
npm run test:explore [-- PATH…]       generated tests with fresh seeds, for --minutes N (default 10)

--list                 print the tests instead of running them
--resume               only slow tests that have not passed on exactly this source; implies "all"
--stale                only slow tests that have not passed since their feature changed; implies "all"
--shard I/N            only the Ith of N parts of about equal duration
--minutes N            start only slow tests that are expected to end within N minutes
--core-only-after N    after N minutes, start only the tests of CI's core`

const TIERS = ['quick', 'full', 'platforms', 'faults', 'explore'] as const
const SHARDS_MAX = 1_000

const FLAGS = {
  tier: { type: 'string', default: 'quick' },
  help: { type: 'boolean', short: 'h' },
  list: { type: 'boolean' },
  resume: { type: 'boolean' },
  stale: { type: 'boolean' },
  shard: { type: 'string' },
  minutes: { type: 'string' },
  'core-only-after': { type: 'string' },
} as const

type Flags = ReturnType<typeof parseArgs<{ options: typeof FLAGS }>>['values']

export interface TestOptions {
  tier: (typeof TIERS)[number]
  /** Features, scenarios, paths or `all`, depending on the tier. */
  names: readonly string[]
  /** The files that `npm test -- FILE…` names, relative to the checkout. */
  files: readonly string[]
  list: boolean
  resume: boolean
  stale: boolean
  /** The index counts from 0. */
  shard: { index: number; count: number } | undefined
  minutes: number | undefined
  coreOnlyAfterMinutes: number | undefined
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
  const takesNames = tier === 'full' ? names.join() === 'all' : tier !== 'platforms'
  if (names.length > 0 && !takesNames)
    usageError(`npm run test:${tier} takes no features or files. Use npm test -- FEATURE, or npm test -- FILE.`)
  checkCombination(tier, flags)

  const minutes = parseMinutes('--minutes', flags.minutes)
  if (minutes === 0) usageError('Invalid --minutes "0": expected a positive number.')
  return {
    tier,
    names,
    files: tier === 'quick' ? namedFiles(names) : [],
    list: flags.list === true,
    resume: flags.resume === true,
    stale: flags.stale === true,
    shard: parseShard(flags.shard),
    minutes,
    coreOnlyAfterMinutes: parseMinutes('--core-only-after', flags['core-only-after']),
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

  if (tier !== 'full') refuse(['core-only-after'], 'applies only to npm run test:full')
  if (flags.list) refuse(['minutes', 'core-only-after'], 'does not apply to --list, which runs nothing')
  if (flags.resume) refuse(['stale'], 'cannot be combined with --resume. Choose one')
  if (tier !== 'explore') return

  refuse(['list', 'resume', 'stale', 'shard'], 'does not apply to npm run test:explore')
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

function parseMinutes(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (!/^\d*\.?\d+$/.test(text)) usageError(`Invalid ${flag} "${text}": expected a positive number.`)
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
