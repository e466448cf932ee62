import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, posix, relative, resolve, sep } from 'node:path'
import { test } from 'node:test'

const root = resolve(import.meta.dirname, '..')

const FOUNDATION = ['platform', 'config', 'storage', 'cache', 'audit', 'transport', 'pki', 'network', 'rpc']
/** What the features build on. */
const CORE = ['service', 'runtime', 'bundles', 'data', 'deploy']
const FEATURES = ['builds', 'databases', 'buckets', 'backups', 'pushes', 'templates', 'updates', 'upgrades', 'machines']
const IN_NODE = [...FOUNDATION, ...CORE, ...FEATURES, 'gateway', 'tasks', 'telemetry', 'access', 'api']
const IN_CLIENT = ['config', ...CORE, 'builds', 'databases', 'upgrades', 'api', 'node']

/**
 * The folders of src/, lowest layer first, and the other folders that each may import besides `base/`. ARCHITECTURE.md describes their
 * purpose. A feature's `client/` runs on the user's computer, so it counts as a layer of its own.
 */
const MAY_IMPORT: Record<string, readonly string[]> = {
  base: [],
  platform: [],
  config: [],
  s3: [],
  storage: ['s3'],
  cache: [],
  audit: [],
  transport: [],
  pki: [],
  network: ['transport'],
  rpc: [],
  service: ['transport', 'network', 'cache', 'rpc'],
  runtime: ['transport', 'network', 'cache', 'rpc', 'service'],
  bundles: ['service', 'runtime'],
  data: ['service', 'runtime', 'bundles'],
  deploy: ['service', 'runtime', 'bundles', 'data'],
  builds: CORE,
  databases: CORE,
  buckets: ['s3', ...CORE, 'databases'],
  backups: [...CORE, 'builds', 'databases', 'buckets'],
  pushes: [...CORE, 'builds', 'backups'],
  templates: [...CORE, 'builds', 'pushes'],
  updates: [...CORE, 'builds', 'databases'],
  upgrades: ['config', ...CORE, 'builds'],
  machines: [...CORE, 'databases', 'buckets', 'backups'],
  gateway: ['transport', 'service', 'runtime', 'deploy'],
  tasks: ['rpc', 'service'],
  telemetry: ['rpc', 'service', 'runtime', 'tasks'],
  access: ['transport', 'gateway'],
  api: ['transport', 'pki', 'network', 'rpc', 'service', 'runtime', 'deploy', 'gateway', 'telemetry', 'access'],
  node: IN_NODE,
  client: IN_CLIENT,
  'project-file': [...IN_CLIENT, 'client'],
  'machines/client': [...IN_CLIENT, 'client', 'project-file'],
  cli: [...IN_CLIENT, 'platform', 'pki', 'templates', 'client', 'project-file', 'machines/client'],
  testing: [...IN_NODE, 'node'],
}

/** Folders without an `index.ts`. A process must load only the part of them that it needs, so they are imported file by file. */
const OPEN = new Set(['base', ...FEATURES, 'access', 'client', 'project-file', 'machines/client'])

function layerOf(file: string): string {
  const [, folder = '', part] = file.split('/')
  return part === 'client' && FEATURES.includes(folder) ? `${folder}/client` : folder
}

/** Returns the source files that a file imports. */
function targetsOf(file: string, specifiers = importsOf(file)): string[] {
  return specifiers.filter((name) => name.startsWith('.')).map((name) => posix.join(posix.dirname(file), name))
}

/**
 * Files other than an `index.ts` that other folders may import: lazily loaded modules, modules loaded by a service process, the service SDK,
 * the API types, and two parsers that commands need without the configuration schema.
 */
const BORDERS = new Set([
  'index.ts',
  'coordinator/index.ts',
  'dns/index.ts',
  'gateway/hosts/index.ts',
  'gateway/process/index.ts',
  'service/child/index.ts',
  'tasks/thread/index.ts',
  'tasks/postgres/index.ts',
  'service/sdk/index.ts',
  'storage/etcd/index.ts',
  'api/types.ts',
  'config/address.ts',
  'config/duration.ts',
])

/** Differences between operating systems, the paths of P2P Core's own files, and the HTTP client. Any layer above `base/` may import them. */
const INSTALLATION = new Set([
  'src/platform/os/index.ts',
  'src/platform/release-files.ts',
  'src/platform/http-request.ts',
])

/** Contract folders hold types, schemas and enumerations that any layer may import. They import only `base/` and each other. */
const CONTRACT = /^src\/[^/]+\/contract\//

/** Import order within a folder: each part imports only earlier parts. `*` matches all unlisted parts. Type imports are exempt. */
const ORDER: Record<string, string> = {
  service: 'sdk definition calls events web service-lifecycle.ts child',
  runtime: 'drivers host service-manager.ts',
  api: 'auth server cluster * all-routes.ts openapi.ts http-app.ts http-api.ts',
  node: 'open-storage.ts join-cluster.ts build-services.ts start-services.ts open-api.ts node.ts',
}

/** Folders that contain only state machines: no I/O, clock, randomness or waiting. */
const PURE = [
  'base',
  ...['deploy', ...FEATURES]
    .map((folder) => `${folder}/plan`)
    .filter((folder) => existsSync(join(root, 'src', folder))),
  'network/swim',
  'pki/acme',
  'rpc/jsonrpc',
  'runtime/supervision',
  'storage/vault',
]
/** Built-in modules without side effects. `node:zlib` is allowed for `crc32` only; its other functions are asynchronous. */
const PURE_MODULES = new Set(['node:crypto', 'node:buffer', 'node:zlib'])
/** `new Date(ms)` is pure, but `new Date()` reads the clock. */
const IMPURE_WORDS =
  /\b(Date\.now\b|new Date(?!\(\w)|(?:setTimeout|setInterval|setImmediate|Math\.random|console|process|await)\b)/

function sources(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.tsx?$/.test(name))
    .map((name) => join(folder, name).split(sep).join('/'))
}

/** Returns the runtime (non-type) imports of `file`. */
function valueImportsOf(file: string): string[] {
  return importsOf(file, /(?:^|\n)(?:import|export) type [^'"]*from '[^']+'/g)
}

function importsOf(file: string, except = /$^/g): string[] {
  const text = readFileSync(join(root, file), 'utf8').replace(except, '')
  const found = text.matchAll(
    /(?:^|\n)\s*(?:import|export)\s[^'"]*?from\s*['"]([^'"]+)['"]|import\(\s*['"]([^'"]+)['"]\s*\)|(?:^|\n)import\s+['"]([^'"]+)['"]/g,
  )
  return [...found].map((match) => (match[1] ?? match[2] ?? match[3]) as string)
}

function withoutComments(text: string): string {
  return text
    .replace(/\/\*[\s\S]*?\*\//g, '')
    .replace(/^\s*\/\/.*$/gm, '')
    .replace(/'[^'\n]*'|`[^`]*`/g, "''")
}

test('a layer imports only the layers below it, and only through their index.ts', () => {
  const rankOf = (layer: string): number => Object.keys(MAY_IMPORT).indexOf(layer)
  const wrong: string[] = []
  for (const file of sources('src').filter((name) => name !== 'src/index.ts')) {
    const layer = layerOf(file)
    const allowed = MAY_IMPORT[layer] ?? assert.fail(`${file}: the layer ${layer} is not in the table`)
    const problemWith = (target: string): string | undefined => {
      const other = layerOf(target)
      const path = target.split('/').slice(2).join('/')
      if (other === 'base') return undefined
      if (CONTRACT.test(file) && !CONTRACT.test(target)) return 'a contract uses base/ and other contracts only'
      if (rankOf(layer) < rankOf('deploy') && ['deploy', ...FEATURES].includes(other))
        return `${layer} is a lower layer`
      if (other === layer || CONTRACT.test(target) || (INSTALLATION.has(target) && layer !== 'base')) return undefined
      if (!allowed.includes(other)) return `${layer} may not use ${other}`
      // The runtime is the other end of a service's process, so it shares the internals of service/.
      if (layer === 'runtime' && other === 'service') return undefined
      // Features extend these folders from inside, node/coordinator/ puts them together, and migrations convert what they store.
      const isExtending = FEATURES.includes(layer) || /^src\/node\/(coordinator|migrations)\//.test(file)
      if (OPEN.has(other) || (isExtending && ['bundles', 'data', 'deploy'].includes(other))) return undefined
      return BORDERS.has(path) || BORDERS.has(`${other}/${path}`) ? undefined : `use src/${other}/index.ts`
    }
    for (const target of targetsOf(file)) {
      const problem = problemWith(target)
      if (problem) wrong.push(`${file} imports ${target}: ${problem}`)
    }
  }
  assert.deepEqual(wrong, [])
})

test("a feature's part for the coordinator and its part for the nodes are used only where they run", () => {
  const sideOf = (file: string): string | undefined => {
    const [, folder = '', part = ''] = file.split('/')
    return ['deploy', ...FEATURES].includes(folder) && ['coordinator', 'agent'].includes(part) ? part : undefined
  }
  const wrong = sources('src')
    .filter((file) => !/^src\/(node|testing)\/|^src\/deploy\/index\.ts$/.test(file))
    .flatMap((file) =>
      targetsOf(file)
        .filter((target) => sideOf(target) !== undefined && sideOf(target) !== sideOf(file))
        .map((target) => `${file} imports ${target}`),
    )
  assert.deepEqual(wrong, [])
})

test('the parts of a folder import only those before them', () => {
  const wrong: string[] = []
  for (const [folder, parts] of Object.entries(ORDER)) {
    const order = parts.split(' ')
    const rankOf = (path: string): number => {
      const [, , part = '', inside] = path.split('/')
      return order.includes(part) || inside === undefined ? order.indexOf(part) : order.indexOf('*')
    }
    for (const file of sources(join('src', folder)).filter((name) => !name.endsWith('/index.ts'))) {
      for (const specifier of valueImportsOf(file).filter((name) => name.startsWith('.'))) {
        const target = relative(root, resolve(root, dirname(file), specifier))
          .split(sep)
          .join('/')
        if (!target.startsWith(`src/${folder}/`) || rankOf(file) === -1) continue
        if (rankOf(target) > rankOf(file)) wrong.push(`${file} imports ${target}: the order is ${parts}`)
      }
    }
  }
  assert.deepEqual(wrong, [])
})

/** Dynamic imports, and one recursive type: a node contains its control plane, which is built from the node. */
const MAY_CLOSE_CYCLE = /\bimport\(|import type \{ BuiltNode \} from '[^']+'/g

test('static imports form no cycles, even between types', () => {
  const cycles: string[] = []
  const finished = new Set<string>()
  const visit = (file: string, path: readonly string[]): void => {
    if (finished.has(file)) return
    if (path.includes(file)) {
      cycles.push([...path.slice(path.indexOf(file)), file].join(' -> '))
      return
    }
    for (const specifier of importsOf(file, MAY_CLOSE_CYCLE)) {
      if (/^\..*\.tsx?$/.test(specifier)) visit(posix.join(posix.dirname(file), specifier), [...path, file])
    }
    finished.add(file)
  }
  for (const file of [...sources('src'), ...sources('dashboard/src')]) visit(file, [])
  assert.deepEqual(cycles, [])
})

/** Returns all modules that `file` loads transitively, excluding dynamic imports. */
function loadedWith(file: string): Set<string> {
  const loaded = new Set([file])
  for (const from of loaded) {
    if (!from.endsWith('.ts')) continue
    const text = readFileSync(join(root, from), 'utf8').replace(/\bimport\(/g, '(')
    for (const [, clause = '', specifier = ''] of text.matchAll(/^(?:import|export)\s([^'"]*?)from '([^']+)'/gm)) {
      if (clause.startsWith('type ') || /^\{(?:\s*type \w+(?: as \w+)?,?)+\s*\}\s*$/.test(clause)) continue
      loaded.add(specifier.startsWith('.') ? join(dirname(from), specifier).split(sep).join('/') : specifier)
    }
  }
  return loaded
}

test('each process loads only the modules it needs', () => {
  const wrong: string[] = []
  const mayNotLoad = (file: string, what: RegExp): void => {
    for (const loaded of loadedWith(file)) if (what.test(loaded)) wrong.push(`${file} loads ${loaded}`)
  }
  // Anything the CLI entry point loads delays every command.
  mayNotLoad('bin/p2p.ts', /^(zod|yaml)$|^src\/(node|service|runtime|access|api)\//)
  // Anything the node entry point loads stays in the memory of every worker.
  mayNotLoad(
    'src/node/index.ts',
    /\/coordinator\/|\/etcd\/|\/log-store\.ts$|\/metrics-dashboard\.ts$|\/dashboard-schemas\.ts$/,
  )
  mayNotLoad('src/node/index.ts', /^src\/access\/(?!tokens|rights)|^src\/gateway\/hosts\//)
  assert.deepEqual(wrong, [])
})

test('only src/api/ imports the web framework', () => {
  const others = sources('src').filter((file) => !file.startsWith('src/api/'))
  const wrong = others.filter((file) => importsOf(file).some((name) => /^@?fastify/.test(name)))
  assert.deepEqual(wrong, [])
})

test('every source path in the documentation exists', () => {
  const folders = new Set(readdirSync(join(root, 'src')))
  const documents = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name))
  const missing: string[] = []
  for (const document of ['ARCHITECTURE.md', 'CONTRIBUTING.md', 'SECURITY.md', ...documents]) {
    const text = readFileSync(join(root, document), 'utf8')
    for (const [, path = ''] of text.matchAll(/`([\w.-]+\/[\w./-]*(?:\/|\.[cm]?ts|\.[cm]js))`/g)) {
      const [first = ''] = path.split('/')
      const isInSource = folders.has(first) && document === 'ARCHITECTURE.md'
      if (!isInSource && !['src', 'test', 'bin', 'scripts', 'bench'].includes(first)) continue
      if (!existsSync(join(root, isInSource ? 'src' : '', path))) missing.push(`${document} names ${path}`)
    }
  }
  assert.deepEqual(missing, [])
})

/** Asynchronous helpers that every user of a control store needs. */
const WAITING_FOR_STORE: ReadonlySet<string> = new Set([
  'src/base/store/control-store.ts',
  'src/base/store/transact-steps.ts',
])

test('pure folders do not perform I/O, read the clock or wait', () => {
  const wrong: string[] = []
  for (const folder of PURE) {
    for (const file of sources(join('src', folder))) {
      for (const specifier of importsOf(file)) {
        if (specifier.startsWith('node:') && !PURE_MODULES.has(specifier)) wrong.push(`${file} imports ${specifier}`)
      }
      if (WAITING_FOR_STORE.has(file)) continue
      const word = IMPURE_WORDS.exec(withoutComments(readFileSync(join(root, file), 'utf8')))
      if (word) wrong.push(`${file} uses ${word[1]}`)
    }
  }
  assert.deepEqual(wrong, [])
})

test('an index.ts contains only re-exports', () => {
  for (const file of sources('src').filter((name) => name.endsWith('/index.ts') && name !== 'src/index.ts')) {
    const code = withoutComments(readFileSync(join(root, file), 'utf8'))
    assert.doesNotMatch(code, /\b(function|class|const|let|var)\b/, file)
  }
})

test('source files do not import the testing layer, and services use only the public API', () => {
  for (const file of sources('src').filter((name) => !name.startsWith('src/testing/'))) {
    for (const specifier of importsOf(file)) assert.doesNotMatch(specifier, /\/testing\//, file)
  }
  for (const file of sources('services')) {
    for (const specifier of importsOf(file)) {
      const isAllowed = specifier === 'p2p-core/service' || specifier.startsWith('node:') || specifier.startsWith('./')
      assert.ok(
        isAllowed,
        `${file} imports ${specifier}: a service uses p2p-core/service, node: modules and its own files`,
      )
    }
  }
})

test('SQL uses no numbered parameters, which Node.js before 24.5 skips when binding by position', () => {
  for (const file of sources('src').filter((name) => name.includes('/thread/'))) {
    assert.doesNotMatch(readFileSync(join(root, file), 'utf8'), /[=<(] ?\?\d/, file)
  }
})

test('only src/databases/engines/ compares with the name of a database', () => {
  const comparison = /(?:[!=]==|case) '(?:postgres(?:-copy)?|mysql|mariadb|mongodb|valkey)'/
  const others = sources('src').filter((file) => !file.startsWith('src/databases/engines/'))
  assert.deepEqual(
    others.filter((file) => comparison.test(readFileSync(join(root, file), 'utf8'))),
    [],
  )
})

test('no two files export a type of the same name', () => {
  const declaration = /^export (?:abstract )?(?:type|interface|class) (\w+)/gm
  const types = sources('src').flatMap((file) =>
    [...readFileSync(join(root, file), 'utf8').matchAll(declaration)].map((match) => ({ name: match[1], file })),
  )
  const repeated = [...Map.groupBy(types, ({ name }) => name).values()].filter((group) => group.length > 1)
  assert.deepEqual(repeated, [])
})
