/* Runs the same snippets under plain `node` or `python3`, and as a service in a test, under `p2p dev`, deployed and pushed. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { chmodSync, copyFileSync, globSync, mkdirSync, readFileSync } from 'node:fs'
import { delimiter, join, posix, resolve } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { SANDBOX } from '../../../scripts/parts.ts'
import { commitFolder, runGit } from '../../support/git-repository.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { startDev } from '../support/dev-process.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { SNIPPETS, type Snippet } from '../support/snippets.ts'

type Language = Snippet['language']
type Results = Record<Language, Record<string, unknown>>

const root = resolve(import.meta.dirname, '../../..')
const skip = process.platform !== 'linux' || isLeftOut('bubblewrap')

const snippetsOf = (language: Language): Snippet[] => SNIPPETS.filter((each) => each.language === language)
const moduleOf = ({ name }: Snippet): string => name.replaceAll(/\W+/g, '_')
const namesOf = (snippets: readonly Snippet[]): string => JSON.stringify(snippets.map(moduleOf))

/** Each service has the method `results`, and a test that writes what it returns. */
const SERVICES = {
  '.gitignore': 'node_modules\n.p2p\n',
  'tsconfig.base.json': JSON.stringify({
    compilerOptions: { experimentalDecorators: true, emitDecoratorMetadata: true, useDefineForClassFields: false },
  }),
  'package.json': '{ "type": "module" }',
  'typescript/package.json': '{ "type": "module", "imports": { "#jsx/*": "./*.js" } }',
  'typescript/tsconfig.json': JSON.stringify({
    extends: '../tsconfig.base.json',
    compilerOptions: { jsx: 'react-jsx', jsxImportSource: '#jsx', paths: { '@/*': ['./*'] } },
  }),
  'typescript/all.ts': `export async function runAll(names: string[]) {
    const results: Record<string, unknown> = {}
    for (const name of names) results[name] = await import(\`./\${name}.ts\`).then(({ run }) => run()).catch((error) => error.stack)
    return results
  }`,
  'typescript/main.ts': `import { defineService, method } from 'p2p-core/service'
    import { runAll } from './all.ts'
    const results = method({ description: 'x', public: true, timeoutMs: 120_000, handler: () => runAll(${namesOf(snippetsOf('typescript'))}) })
    export default defineService({ name: 'typescript', version: '1.0.0', description: 'x', methods: { results } })`,
  'typescript/main.test.ts': `import { writeFileSync } from 'node:fs'
    import { test } from 'node:test'
    import { startTestService } from 'p2p-core/testing'
    import service from './main.ts'
    test('results', async (t) => writeFileSync(process.env.RESULTS!, JSON.stringify(await (await startTestService(t, service)).client.results())))`,
  'python/snippets.py': `import importlib, traceback
def run_all():
    results = {}
    for name in ${namesOf(snippetsOf('python'))}:
        try:
            results[name] = importlib.import_module(name).run()
        except Exception:
            results[name] = traceback.format_exc()
    return results
`,
  'python/main.py': `from layers.service import BaseService, service_method
from snippets import run_all
class Run(BaseService):
    @service_method(description="x", public=True, timeout=120)
    def results(self):
        return run_all()
`,
  'python/test_main.py': `import json, os, unittest
from main import Run
class Test(unittest.TestCase):
    def test_results(self):
        with open(os.environ["RESULTS"], "w") as file:
            json.dump(Run("python", None).results(), file)
`,
}

function projectFile(edition: string, grant?: string[]): string {
  const common = { count: 1, 'healthy-for': '0s', deadline: '120s', env: { EDITION: edition } }
  const services = { typescript: { path: 'typescript', ...common, grant }, python: { path: 'python', ...common } }
  return stringify({ name: 'lab', services })
}

async function openLab(t: TestContext, hasSandbox: boolean) {
  const home = makeHome(t)
  const top = home.directory
  const folder = join(top, 'forge/lab')
  const files = SNIPPETS.flatMap((snippet) => {
    const own = {
      [`${moduleOf(snippet)}.${snippet.language === 'python' ? 'py' : 'ts'}`]: snippet.code,
      ...snippet.files,
    }
    return Object.entries(own).map(([path, text]) => [posix.join(snippet.language, path), text] as const)
  })
  await writeFolder(folder, { ...SERVICES, ...Object.fromEntries(files), 'p2p.yaml': projectFile('first') })
  const [addon = ''] = globSync(`node_modules/@*/lz4-napi-linux-${process.arch}-gnu/*.node`, { cwd: root })
  copyFileSync(join(root, addon), join(folder, 'typescript/addon.node'))

  await writeFolder(top, { 'broken/bwrap': '#!/bin/sh\nexit 1\n' })
  chmodSync(join(top, 'broken/bwrap'), 0o755)
  mkdirSync(join(top, 'home'))
  const PATH = [hasSandbox ? SANDBOX : join(top, 'broken'), process.env['PATH']].join(delimiter)
  const env = { PATH, HOME: join(top, 'home'), XDG_CONFIG_HOME: join(top, 'xdg') }
  const run = p2pRunner({ cwd: folder, env })

  const collect = async (resultsOf: (language: Language) => Promise<string>): Promise<Results> => ({
    typescript: JSON.parse(await resultsOf('typescript')),
    python: JSON.parse(await resultsOf('python')),
  })
  const called = (...flags: string[]): Promise<Results> =>
    collect((language) => run('call', `lab-${language}/results`, '--timeout', '120s', '-o', 'json', ...flags))

  const runnable = snippetsOf('typescript').filter((each) => each.expected === undefined)
  const commands = {
    typescript: [
      process.execPath,
      '-e',
      `import('./all.ts').then((it) => it.runAll(${namesOf(runnable)})).then((it) => console.log(JSON.stringify(it)))`,
    ],
    python: ['python3', '-Bc', 'import json, snippets; print(json.dumps(snippets.run_all()))'],
  }
  const plain = await collect(async (language) => {
    const [command = '', ...args] = commands[language]
    const options = { cwd: join(folder, language), env: { ...process.env, ...env } }
    return (await promisify(execFile)(command, args, options)).stdout
  })
  assert.doesNotMatch(JSON.stringify(plain), /\\n +at |Traceback/)
  for (const each of SNIPPETS) plain[each.language][moduleOf(each)] ??= each.expected

  return { home, top, folder, env, run, collect, called, plain }
}

for (const hasSandbox of [true, false]) {
  test(`a service runs what plain Node.js and Python run, ${hasSandbox ? 'in' : 'without'} a sandbox`, {
    skip,
  }, async (t) => {
    const { home, top, folder, env, run, collect, called, plain } = await openLab(t, hasSandbox)

    // A test never has a sandbox, so one run is enough.
    if (hasSandbox) {
      await t.test('in a test', async () => {
        const results = await collect(async (language) => {
          const RESULTS = join(top, `${language}.json`)
          await p2pRunner({ cwd: folder, env: { ...env, RESULTS } })('test', language)
          return readFileSync(RESULTS, 'utf8')
        })
        assert.deepEqual(results, plain)
      })
    }

    await t.test('under p2p dev', async (t) => {
      const dev = startDev(t, ['--port', String(await freePort())], env, folder)
      await dev.said(/lab is ready/)
      assert.deepEqual(await called('--profile', 'dev'), plain)
      await dev.stop()
    })

    const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start: { env } })
    await run('login', '--credential-file', cluster.operatorFile)

    await t.test('deployed', async () => {
      if (!hasSandbox) await writeFolder(folder, { 'p2p.yaml': projectFile('first', ['childProcess']) })
      await run('deploy')
      assert.deepEqual(await called(), plain)
    })

    // A push needs a sandbox.
    if (!hasSandbox) return

    await t.test('pushed', async (t) => {
      await writeFolder(folder, { 'p2p.yaml': projectFile('second') })
      commitFolder(folder)
      const port = await freePort()
      const flags = ['--listen=127.0.0.1', `--port=${port}`, '--export-all', `--base-path=${top}/forge`]
      const daemon = spawn(join(runGit(top, '--exec-path'), 'git-daemon'), flags, { stdio: 'ignore' })
      t.after(() => daemon.kill())

      // The daemon may not be listening yet.
      const connect = ['repos', 'add', `git://127.0.0.1:${port}/lab`, '--project', 'lab']
      await eventually(
        () => p2p(connect, { cwd: top, env }),
        ({ code }) => code === 0,
      )
      const status = await eventually(
        () => run('repos'),
        (text) => / (failed|deployed|succeeded),/.test(text),
      )
      assert.doesNotMatch(status, /failed/)
      assert.equal(await run('exec', 'lab-typescript', '--', 'printenv', 'EDITION'), 'second\n')
      assert.deepEqual(await called(), plain)
    })
  })
}
