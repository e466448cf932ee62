import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { NEEDS } from '../bench/support/needs.ts'
import { chooseScenarios, isOnServer, needsOf, SCENARIOS } from '../scripts/fault-scenarios.ts'
import * as parts from '../scripts/parts.ts'
import { skippedSample } from '../scripts/sample.ts'
import { type Job, neverRun } from '../scripts/test-jobs.ts'
import { fileJobs, filesOf, fullFiles, guardsData, quickJobs, scenarioJobs } from '../scripts/test-tiers.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '..')

test('every test file runs in a tier', () => {
  const run = new Set([
    ...quickJobs({}).flatMap(({ args }) => args),
    ...fullFiles(),
    ...SCENARIOS.map(({ file }) => file),
  ])
  assert.deepEqual(
    filesOf(['test/**/*.test.ts']).filter((file) => !run.has(file)),
    [],
  )
})

test('the list of fault scenarios matches their files, which contain no other tests', () => {
  const defined = filesOf(['test/faults/*/*.test.ts']).flatMap((file) => {
    const source = readFileSync(join(root, file), 'utf8')
    const names = [...source.matchAll(/^(?:scenario|inParts)\(\s*'([\w-]+)'/gm)].map(([, name]) => `${file} ${name}`)
    if (names.length > 0) assert.doesNotMatch(source, /node:test/, file)
    return names
  })
  const listed = SCENARIOS.map(({ file, name }) => `${file} ${name.replace(/-\d+$/, '')}`)
  assert.deepEqual(new Set(defined), new Set(listed))
  for (const need of SCENARIOS.flatMap(({ name }) => needsOf(name)))
    assert.ok(
      parts.PARTS.some(({ name }) => name === need),
      need,
    )
})

test('a benchmark that needs a build or other programs prepares them before it imports anything else', () => {
  const prepared = filesOf(['bench/*.ts']).filter((file) => {
    const source = readFileSync(join(root, file), 'utf8')
    const isPrepared = /^import .*/m.exec(source)?.[0] === "import './support/prepare.ts'"
    assert.ok(isPrepared || !/'\.\.\/test\/(?:e2e|etcd|faults)\//.test(source), file)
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

test('consecutive samples take every slow file and fault scenario in turn, and are about equally long', () => {
  for (const first of [1, 12]) {
    const samples = Array.from({ length: 18 }, (_, index) => first + index)
    assert.deepEqual(new Set(samples.flatMap(chooseScenarios)), new Set(SCENARIOS))
    assert.deepEqual(new Set(samples.slice(0, 6).flatMap((each) => fullFiles(each))), new Set(filesOf(fullFiles())))
  }
  const minutes = (jobs: Job[]): number => jobs.reduce((sum, job) => sum + (job.estimatedSeconds ?? 0), 0) / 60
  for (let sample = 1; sample <= 18; sample++) {
    const chosen = chooseScenarios(sample)
    assert.ok(chosen.some(({ file }) => file.includes('gallery')))
    assert.equal(chosen.filter(isOnServer).length, 1)
    const sampled = chosen.filter((each) => each.shard !== 'data' && !isOnServer(each))
    assert.ok(minutes(scenarioJobs(sampled, {})) <= 15, `the scenarios of sample ${sample} take too long`)
    const slow = fullFiles(sample).filter((file) => !guardsData(file))
    assert.ok(minutes(fileJobs(slow, {})) <= 12, `the slow files of sample ${sample} take too long`)
  }
})

test('every sample runs the data tests, in a sandbox and without a retry', () => {
  const dataJobs = (scenarios: typeof SCENARIOS, files: string[]): Job[] =>
    [
      ...scenarioJobs(
        scenarios.filter(({ shard }) => shard === 'data'),
        {},
      ),
      ...fileJobs(files, {}),
    ].filter(({ isDeterministic, env }) => isDeterministic && env?.['PATH']?.endsWith(parts.SANDBOX))
  const all = dataJobs(SCENARIOS, fullFiles())
  for (const name of ['disaster-recovery', 'service-backups', 'coordinators', 'continuous-backups', 'managed-postgres'])
    assert.ok(
      all.some(({ label }) => label.includes(name)),
      name,
    )
  for (let sample = 1; sample <= 18; sample++)
    assert.deepEqual(dataJobs(chooseScenarios(sample), fullFiles(sample)), all)
})

test('a sample may not skip a number, whether or not it is committed', (t) => {
  const cwd = temporaryDirectory(t)
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com']
  const git = (...args: string[]) =>
    execFileSync('git', [...identity, ...args], { cwd, env: { PATH: process.env['PATH'] }, stdio: 'pipe' })
  const commit = (sample: number): void => {
    writeFileSync(join(cwd, '.ci/sample'), `${sample}\n`)
    git('add', '.ci')
    git('commit', '--message', 'advance')
  }
  assert.equal(skippedSample(12, cwd), undefined, 'a source archive has no history')
  git('init')
  mkdirSync(join(cwd, '.ci'))
  for (const sample of [1, 3, 6, 7]) commit(sample)
  assert.deepEqual(
    [7, 8, 9].map((sample) => skippedSample(sample, cwd)),
    [undefined, undefined, 8],
  )
  for (const sample of [9, 10]) commit(sample)
  assert.deepEqual(
    [10, 8].map((sample) => skippedSample(sample, cwd)),
    [8, undefined],
  )
  git('clone', '--no-local', '--depth=1', '.', 'shallow')
  assert.deepEqual(
    [10, 12].map((sample) => skippedSample(sample, join(cwd, 'shallow'))),
    [undefined, 11],
  )
})

test('--list prints the sample in the repository or the given one, and invalid options are refused', async () => {
  const run = (...args: string[]) => promisify(execFile)(process.execPath, [join(root, 'scripts/test.ts'), ...args])
  const current = await run('--tier', 'faults', '--list')
  assert.match(current.stdout, new RegExp(`--sample ${Number(readFileSync(join(root, '.ci/sample'), 'utf8'))}\n`))
  const { stdout } = await run('--tier', 'full', '--list', '--sample', '6')
  for (const { name, file, seconds } of chooseScenarios(6))
    assert.ok(stdout.includes(` ${seconds} s  ${file}: ${name}\n`), name)
  assert.deepEqual(new Set(stdout.match(/test\/\S+\.ts$/gm)), new Set(fullFiles(6)))
  assert.deepEqual(stdout.match(/(?<=platform tests ).*/g), ['in a sandbox', 'on the oldest supported Node.js'])
  await assert.rejects(run('--tier', 'full', '--list', '--sample', '0'), { code: 2, stderr: /Invalid --sample "0"/ })
  await assert.rejects(run('--tier', 'full', '--list', '--sample', '1', 'all'), { code: 2, stderr: /without names/ })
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
