/* Ordinary code that must behave in a service as it does under plain `node` or `python3`. */

export interface Snippet {
  name: string
  language: 'typescript' | 'python'
  /** A module that exports `run`, or in Python defines it. Its result is compared as JSON. */
  code: string
  /** Other files, by their path from the service's folder. */
  files?: Record<string, string>
  /** The result of a snippet that plain Node.js cannot run, because it needs a compiler. */
  expected?: unknown
}

const IMPORTS = `import assert from 'node:assert'
import cp from 'node:child_process'
import { once } from 'node:events'
import fs, { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import os from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
const answer = async (from: any) => (await Promise.race([once(from, 'message'), once(from, 'close')]))[0]
`

function typescript(name: string, body: string, rest: Partial<Snippet> & { head?: string } = {}): Snippet {
  const code = `${IMPORTS}${rest.head ?? ''}\nexport async function run() {\n${body}\n}\n`
  return { name, language: 'typescript', code, ...rest }
}

function python(name: string, code: string, rest: Partial<Snippet> = {}): Snippet {
  return { name, language: 'python', code: `${code}\n`, ...rest }
}

export const SNIPPETS: readonly Snippet[] = [
  typescript(
    'temporary files',
    `const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'upload-'))
    fs.writeFileSync(path.join(folder, 'a'), 'text')
    fs.renameSync(path.join(folder, 'a'), path.join(folder, 'b'))
    try { return fs.readdirSync(folder) } finally { fs.rmSync(folder, { recursive: true }) }`,
  ),
  typescript(
    'a cache in the home',
    `const folder = path.join(os.homedir(), '.cache/snippets')
    fs.mkdirSync(folder, { recursive: true })
    fs.writeFileSync(path.join(folder, 'a'), 'cached')
    return fs.readFileSync(path.join(folder, 'a'), 'utf8')`,
  ),
  typescript(
    'probes of the system',
    `const found = ['/etc/alpine-release', '/usr/bin/env', '/no/such/file'].map((each) => existsSync(each))
    const read = ['/etc/os-release', '/etc/passwd', '/proc/version'].map((each) => fs.readFileSync(each, 'utf8'))
    return [found, read, os.cpus().length, os.userInfo().username, fs.readdirSync('/usr/share').length > 0]`,
  ),
  typescript(
    'a native add-on',
    `const lz4 = createRequire(import.meta.url)('./addon.node')
    return lz4.uncompressSync(lz4.compressSync(Buffer.from('native'))).toString()`,
  ),
  typescript(
    'child processes',
    `return [cp.execSync('echo a | tr a b').toString(), cp.execFileSync(process.execPath, ['-p', '6 * 7']).toString()]`,
  ),
  typescript(
    'workers of plain JavaScript',
    `const code = "require('node:worker_threads').parentPort.postMessage(6 * 7)"
    const script = new URL('./plain-worker.cjs', import.meta.url)
    return [await answer(new Worker(code, { eval: true })), await answer(new Worker(script))]`,
    {
      files: {
        'plain-worker.cjs':
          "require('node:worker_threads').parentPort.postMessage([require.main === module, require('node:fs').existsSync('/no/such/file')])",
      },
    },
  ),
  typescript(
    'workers and forks of TypeScript',
    `const [script, compiled] = [new URL('./typed-worker.ts', import.meta.url), new URL('./typed-worker.js', import.meta.url)]
    const fork = cp.fork(fileURLToPath(script), { cwd: os.tmpdir(), env: {} })
    try { return await Promise.all([new Worker(script), new Worker(compiled), fork].map(answer)) } finally { fork.kill() }`,
    {
      files: {
        'rates.ts': 'export enum Rate { Full = 19 }',
        'typed-worker.ts': `import { parentPort } from 'node:worker_threads'
          import { Rate } from '@/rates'
          import { z } from 'p2p-core/service'
          const rate = z.number().parse(Rate.Full)
          parentPort ? parentPort.postMessage(rate) : process.send!(rate)`,
      },
      expected: [19, 19, 19],
    },
  ),
  typescript('a worker outside the folder', 'return answer(startWorker())', {
    head: "import { startWorker } from '../shared/pool.ts'",
    files: {
      '../shared/pool.ts': `import { Worker } from 'node:worker_threads'
        export const startWorker = () => new Worker(new URL('./job.ts', import.meta.url))`,
      '../shared/job.ts': `import { parentPort } from 'node:worker_threads'
        import { Size } from './sizes'
        parentPort!.postMessage(Size.Large)`,
      '../shared/sizes.ts': "export enum Size { Large = 'large' }",
    },
    expected: 'large',
  }),
  typescript('the files of a shared module', "return texts('en')", {
    head: "import { texts } from '../shared/mail.ts'",
    files: {
      '../shared/mail.ts': `import { readdirSync, readFileSync } from 'node:fs'
        import { dirname, join } from 'node:path'
        import { fileURLToPath } from 'node:url'
        const here = dirname(fileURLToPath(import.meta.url))
        export const texts = (language: string) => [
          new URL('./welcome.html', import.meta.url),
          new URL(\`./languages/\${language}.txt\`, import.meta.url),
          join(here, '..', 'assets', 'logo.svg'),
          here + '/footer-' + language + '.txt',
          \`\${import.meta.dirname}/../typescript/own.txt\`,
        ].map((each) => readFileSync(each, 'utf8')).concat(readdirSync(join(here, 'fonts')))`,
      '../shared/welcome.html': 'Welcome',
      '../shared/languages/en.txt': 'English',
      '../shared/footer-en.txt': 'Footer',
      '../shared/fonts/a.ttf': 'font',
      '../assets/logo.svg': '<svg/>',
      'own.txt': 'own',
    },
  }),
  typescript(
    'files outside the folder',
    `const name = 'terms'
    return [new URL('../legal/terms.md', import.meta.url), path.join(import.meta.dirname, '../legal', name + '.md')]
      .map((each) => fs.readFileSync(each, 'utf8')).concat(fs.readFileSync('../legal/terms.md', 'utf8'))`,
    { files: { '../legal/terms.md': 'Terms' } },
  ),
  typescript('JSX', "return [Receipt('A1'), Badge()]", {
    head: "import { Receipt } from './receipt'\nimport { Badge } from '../widgets/badge'",
    files: {
      'receipt.tsx': 'export const Receipt = (order: string) => <b>{order}</b>',
      'jsx-runtime.js': 'export const jsx = (tag, { children }) => `<${tag}>${children}</${tag}>`',
      '../widgets/tsconfig.json': '{ "compilerOptions": { "jsx": "react", "jsxFactory": "h" } }',
      '../widgets/badge.tsx': 'const h = (tag: string) => `h(${tag})`\nexport const Badge = () => <i />',
    },
    expected: ['<b>A1</b>', 'h(i)'],
  }),
  typescript('legacy decorators, their metadata and class fields', 'return [seen, Object.keys(new Order())]', {
    head: `const seen: unknown[] = []
      Object.assign(Reflect, { metadata: (_: string, type: Function) => () => void seen.push(type.name) })
      const column = (_target: object, name: string): void => void seen.push(name)
      class Order { @column placed!: Date }`,
    expected: [['Date', 'placed'], []],
  }),

  python(
    'temporary files',
    `import os, tempfile
def run():
    with tempfile.TemporaryDirectory() as folder:
        open(os.path.join(folder, "a"), "w").close()
        return os.listdir(folder)`,
  ),
  python(
    'a cache in the home',
    `from pathlib import Path
def run():
    file = Path.home() / ".cache/snippets/b"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("cached")
    return file.read_text()`,
  ),
  python(
    'probes of the system',
    `import mimetypes, platform, sqlite3, ssl
def run():
    return [platform.libc_ver(), mimetypes.guess_type("a.pdf"), sqlite3.sqlite_version, ssl.create_default_context().verify_mode.name]`,
  ),
  python(
    'child processes',
    `import subprocess, sys
def run():
    return [subprocess.check_output(command, text=True) for command in (["echo", "a"], [sys.executable, "-c", "print(6 * 7)"])]`,
  ),
  python(
    'process pools',
    `import multiprocessing
from concurrent.futures import ProcessPoolExecutor
def square(number):
    return number * number
def run():
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as pool:
        return list(pool.map(square, [2, 3]))`,
  ),
  python(
    'a file beside the module',
    `from pathlib import Path
def run():
    return (Path(__file__).parent / "templates/mail.txt").read_text()`,
    { files: { 'templates/mail.txt': 'Dear' } },
  ),
]
