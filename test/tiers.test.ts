import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { NEEDS } from '../bench/support/needs.ts'
import { CI_TESTS } from '../scripts/ci-tests.ts'
import { ALL_SCENARIOS, needsOf, VARIANTS } from '../scripts/fault-scenarios.ts'
import { FEATURES, featureOf } from '../scripts/features.ts'
import * as parts from '../scripts/parts.ts'
import { jobsOf, labelOf, partsOf, type SlowTest, slowTests } from '../scripts/slow-tests.ts'
import { neverRun } from '../scripts/test-jobs.ts'
import { PLATFORMS } from '../scripts/test-platforms.ts'
import { filesOf, guardsData, quickFiles, quickJobs } from '../scripts/test-tiers.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '..')

const SLOW = slowTests()
const byId = (id: string): SlowTest => SLOW.find((each) => each.id === id) ?? assert.fail(`no slow test is ${id}`)
const runner = (...args: string[]) => promisify(execFile)(process.execPath, [join(root, 'scripts/test.ts'), ...args])

/** Returns a pattern for each alternative in braces. */
function alternativesOf(pattern: string): string[] {
  const [braces, list = ''] = /\{([^{}]*)\}/.exec(pattern) ?? []
  if (braces === undefined) return [pattern]
  return [...new Set(list.split(',').flatMap((each) => alternativesOf(pattern.replace(braces, each))))]
}

test('every test file runs in a tier', () => {
  const run = new Set([
    ...quickJobs(quickFiles(), {}).flatMap(({ args }) => args),
    ...SLOW.filter(({ isOnlyRepeated }) => !isOnlyRepeated).map(({ file }) => file),
  ])
  assert.deepEqual(
    filesOf(['test/**/*.test.ts', 'test/platforms/*.ts']).filter((file) => !run.has(file)),
    [],
  )
})

test('every test file is in the folder of a feature, unless it checks the whole project', () => {
  const outside = filesOf(['test/*/**/*.test.ts']).filter((file) => featureOf(file) === undefined)
  assert.deepEqual(outside, ['test/unit/bounds.test.ts', 'test/unit/docs.test.ts', 'test/unit/reference.test.ts'])
})

test('every path in the scripts and workflows matches a file, and so does each alternative of a pattern', () => {
  const top = '(?:\\.ci|bench|bin|dashboard|docs|examples|scripts|services|src|templates|test)'
  const path = new RegExp(`(?<![\\w./$}-])(?:${top}|\\{${top}[\\w,/]*\\})/[\\w./*{},-]*[\\w/*}](?![\\w$])`, 'g')
  // Placeholders, and paths inside a built package.
  const isElsewhere = /TIER|^bin\/(p2p|node|bwrap|etcd|actionlint|weed|garage|traefik|postgres|mysqld|valkey-server)$/
  const files = filesOf(['scripts/**/*.{ts,mjs}', '.github/workflows/*.yml', '.ci/run'])
  const unmatched = files.flatMap((file) =>
    (readFileSync(join(root, file), 'utf8').match(path) ?? [])
      .flatMap(alternativesOf)
      .filter((each) => !isElsewhere.test(each) && globSync(each, { cwd: root }).length === 0)
      .map((each) => `${file}: ${each}`),
  )
  assert.deepEqual(unmatched, [])
})

test('the list of fault scenarios matches their files, which contain no other tests', () => {
  const defined = filesOf(['test/faults/*/*.test.ts']).flatMap((file) => {
    const source = readFileSync(join(root, file), 'utf8')
    const names = [...source.matchAll(/^scenario\(\s*'([\w-]+)'/gm)].map(([, name]) => `${file} ${name}`)
    if (names.length > 0) assert.doesNotMatch(source, /node:test/, file)
    return names
  })
  const listed = ALL_SCENARIOS.map(({ file, name }) => `${file} ${name}`)
  assert.deepEqual(new Set(defined), new Set(listed))
  for (const need of ALL_SCENARIOS.flatMap(({ name }) => needsOf(name)))
    assert.ok(
      parts.PARTS.some(({ name }) => name === need),
      need,
    )
})

test('the default run has the steps and the subject of each variant', () => {
  const names = new Set(ALL_SCENARIOS.map(({ name }) => name))
  const inDefaultRun = names.difference(new Set(Object.keys(VARIANTS)))
  for (const [variant, examples] of Object.entries(VARIANTS))
    assert.ok(names.has(variant) && new Set(examples).isSubsetOf(inDefaultRun), variant)
})

test('a benchmark that needs a build or other programs prepares them before it imports anything else', () => {
  const prepared = filesOf(['bench/*.ts']).filter((file) => {
    const source = readFileSync(join(root, file), 'utf8')
    const isPrepared = /^import .*/m.exec(source)?.[0] === "import './support/prepare.ts'"
    assert.ok(isPrepared || !/'\.\.\/test\/(?:e2e|faults)\//.test(source), file)
    return isPrepared
  })
  assert.deepEqual(new Set(prepared), new Set(Object.keys(NEEDS).map((name) => `bench/${name}.ts`)))
  const unknown = Object.values(NEEDS).flatMap((needs) =>
    needs.filter((need) => !parts.PARTS.some(({ name }) => name === need)),
  )
  assert.deepEqual(unknown, [])
})

test('a benchmark lists the unpacked programs that it and its support files use', () => {
  const unlisted = Object.entries(NEEDS).flatMap(([name, needs]) => {
    const listed = parts.PARTS.filter((part) => needs.includes(part.name)).flatMap(parts.foldersOf)
    const files = new Set([join(root, `bench/${name}.ts`)])
    const used = new Set<string>()
    for (const file of files) {
      for (const [, names = '', path = ''] of readFileSync(file, 'utf8').matchAll(
        /^import \{([^}]*)\} from '(\.[^']*)'/gm,
      )) {
        if (path.endsWith('/parts.ts')) for (const each of names.match(/\b[A-Z_]+\b/g) ?? []) used.add(each)
        else if (!path.includes('/src/')) files.add(resolve(file, '..', path))
      }
    }
    const isUnlisted = (constant: string): boolean => {
      const paths = JSON.stringify(Reflect.get(parts, constant))
      return paths.includes(`${parts.PARTS_DIRECTORY}/`) && !listed.some((folder) => paths.includes(folder))
    }
    return [...used].filter(isUnlisted).map((constant) => `${name}: ${constant}`)
  })
  assert.deepEqual(unlisted, [])
})

test('data tests that start processes run in a sandbox', () => {
  const dataTests = SLOW.filter(({ file }) => guardsData(file))
  for (const name of ['service-backups', 'disaster-recovery', 'vault-crash', 'copies-failover'])
    assert.ok(
      dataTests.some(({ id }) => id.includes(name)),
      name,
    )

  for (const each of dataTests) {
    // The repeats on the newest Node.js would download it.
    for (const { env } of jobsOf({ ...each, platforms: [] }, {}, assert.fail))
      assert.ok(env?.['PATH']?.endsWith(parts.SANDBOX), each.id)
  }
})

test('a file runs with its repeats, and a repeat that cannot run is reported', () => {
  const containers = byId('test/e2e/runtime/containers.test.ts')
  const engines = jobsOf(containers, {}, assert.fail).map(({ env }) => env?.['P2P_TEST_ENGINE'])
  assert.deepEqual(engines, [undefined, 'podman', 'docker-20'])
  const skipped: string[] = []
  assert.equal(jobsOf(containers, { P2P_TEST_LEFT_OUT: 'container engines' }, (what) => skipped.push(what)).length, 1)
  assert.match(skipped.join(), /on Podman.*on Docker 20\.10/)
})

test('a test gets the programs that only it needs', () => {
  assert.ok(partsOf(byId('test/e2e/databases/database-engines.test.ts')).includes('valkey server'))
  assert.ok(partsOf(byId('test/faults/backups/continuous-copies.test.ts')).includes('postgis, pgvector'))
  assert.ok(partsOf(byId('test/e2e/telemetry/logs.test.ts')).includes('node 24'))
  const used = new Set([
    ...SLOW.flatMap(partsOf),
    ...Object.keys(VARIANTS).flatMap(needsOf),
    ...Object.values(NEEDS).flat(),
  ])
  assert.deepEqual(
    parts.PARTS.filter(({ tier, name }) => tier === 'listed' && !used.has(name)),
    [],
  )
  for (const { part } of PLATFORMS) assert.ok(part === undefined || parts.PARTS.some(({ name }) => name === part), part)
})

test('the shards of a command together hold its tests', async () => {
  const listed = async (...flags: string[]) => {
    const { stdout } = await runner('storage', '--list', ...flags)
    return stdout.match(/test\/.*/g) ?? []
  }
  const inShards = [...(await listed('--shard', '1/2')), ...(await listed('--shard', '2/2'))]
  assert.deepEqual(inShards.sort(), (await listed()).sort())
})

test('an invalid option, or one that would have no effect, is refused', async () => {
  await assert.rejects(runner('--list', '--shard', '3/2'), { code: 2, stderr: /^Invalid --shard "3\/2"/ })
  await assert.rejects(runner('--list', '--minutes', '5'), { code: 2, stderr: /does not apply to --list/ })
  await assert.rejects(runner('--list', '--resume'), { code: 2, stderr: /apply only to slow tests/ })
  await assert.rejects(runner('--flaky', 'pki'), { code: 2, stderr: /^--flaky runs no test/ })
})

test("a feature's name selects its tests of every tier, and an unknown name is refused", async () => {
  const { stdout } = await runner('databases', '--list')
  assert.deepEqual(new Set(stdout.match(/test\/\S+\.ts/g)), new Set(filesOf(['test/*/databases/**/*.test.ts'])))
  assert.match(stdout, /\d s {2}test\/faults\/databases\/database-copies\.test\.ts: copies-failover\s/)
  const stderr = `"database" is neither a feature nor a test file. The features are: ${FEATURES.join(', ')}\n`
  await assert.rejects(runner('database'), { code: 2, stderr })
  await assert.rejects(runner('--tier', 'faults', 'restor'), { code: 2, stderr: /^Unknown scenario "restor"/ })
})

test('CI runs exactly its fixed list, and the full tier runs every slow test', async () => {
  const listed = async (tier: string) => {
    const { stdout } = await runner('--tier', tier, '--list')
    return stdout.match(/(?<=^ +~?\d+ s {2})test\/\S+( [\w-]+)?/gm)?.sort()
  }
  assert.deepEqual(await listed('ci'), CI_TESTS.map(byId).map(labelOf).sort())
  assert.deepEqual(await listed('full'), SLOW.map(labelOf).sort())
})

test('files that share a process keep their own hooks, and no failure or skipped test is lost', async (t) => {
  const directory = temporaryDirectory(t)
  const run = async (...sources: string[]) => {
    const files = sources.map((source, index) => {
      const file = join(directory, `${index}.mjs`)
      writeFileSync(file, `import { after, beforeEach, test } from 'node:test'\n${source}`)
      return file
    })
    const args = ['--test-reporter=spec', join(root, 'scripts/test-group.ts'), ...files]
    const { stdout, code } = await promisify(execFile)(process.execPath, args, { env: {} }).then(
      (result) => ({ ...result, code: 0 }),
      (error: { stdout: string; code: number }) => error,
    )
    return { hasPassed: code === 0, output: stdout }
  }
  const last = `test('last', () => console.log('step:last'))`

  const hooks = `beforeEach(() => console.log('step:before')); after(() => console.log('step:after'))`
  const passed = await run(`${hooks}; test('first', () => {}); test('left out', { skip: true })`, last)
  assert.ok(passed.hasPassed, passed.output)
  assert.deepEqual(passed.output.match(/step:\w+/g), ['step:before', 'step:after', 'step:last'])
  assert.deepEqual(neverRun([passed]), ['left out'])

  const error = `throw new Error('on purpose')`
  for (const broken of [error, `test('fails', () => { ${error} })`, `after(() => { ${error} }); test('passes')`]) {
    const { hasPassed, output } = await run(broken, last)
    assert.equal(hasPassed, false, broken)
    assert.match(output, /on purpose/)
  }
})
