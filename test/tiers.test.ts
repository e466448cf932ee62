import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { chooseScenarios, needsOf, SCENARIOS } from '../scripts/fault-scenarios.ts'
import { PARTS } from '../scripts/parts.ts'
import { neverRun } from '../scripts/test-jobs.ts'
import { filesOf, fullFiles, quickJobs } from '../scripts/test-tiers.ts'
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
  const defined = filesOf(['test/faults/*.test.ts']).flatMap((file) => {
    const source = readFileSync(join(root, file), 'utf8')
    const names = [...source.matchAll(/^(?:scenario|inParts)\(\s*'([\w-]+)'/gm)].map(([, name]) => `${file} ${name}`)
    if (names.length > 0) assert.doesNotMatch(source, /node:test/, file)
    return names
  })
  const listed = SCENARIOS.map(({ file, name }) => `${file} ${name.replace(/-\d+$/, '')}`)
  assert.deepEqual(new Set(defined), new Set(listed))
  for (const need of SCENARIOS.flatMap(({ name }) => needsOf(name)))
    assert.ok(
      PARTS.some(({ name }) => name === need),
      need,
    )
})

test('a commit always gets the same sample, and every slow file and fault scenario is in some', () => {
  const commits = Array.from({ length: 60 }, (_, index) => `commit ${index}`)
  assert.deepEqual(chooseScenarios('0e237dc5'), chooseScenarios('0e237dc5'))
  assert.deepEqual(new Set(commits.flatMap(chooseScenarios)), new Set(SCENARIOS))
  assert.deepEqual(new Set(commits.slice(0, 8).flatMap((commit) => fullFiles(commit))), new Set(filesOf(fullFiles())))
  for (const commit of commits) {
    const chosen = chooseScenarios(commit)
    assert.equal(chosen.filter(({ file }) => file.includes('gallery')).length, 2)
    assert.ok(chosen.reduce((sum, { seconds }) => sum + seconds, 0) <= 22 * 60)
  }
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
    return { label: '', seconds: 0, hasPassed: code === 0, output: stdout }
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
