/*
 * Builds dist/*.js, dist/services/<name>/main.js, dist/assets (API pages), dist/python, dist/dashboard, dist/types and the third-party notices.
 * P2P Core ships as a few bundles because loading 80 modules through type stripping costs 0.4 s and 40 MB on every start. Never touches
 * dist/services/plot or services that it did not build.
 */
import { spawnSync } from 'node:child_process'
import {
  copyFileSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { isBuiltin } from 'node:module'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { brotliCompressSync, constants, gzipSync } from 'node:zlib'
import { build, type BuildOptions, type BuildResult, type OutputFile, type Plugin } from 'esbuild'
import { build as buildPage } from 'vite'
import { ASSET_SOURCES, asServed } from '../src/api/docs/docs-assets.ts'
import { COMMANDS, type CommandEntry } from '../src/cli/command-table.ts'
import { thirdPartyNotices } from './third-party-notices.ts'

const root = resolve(import.meta.dirname, '..')
const dist = join(root, 'dist')

/** Each step adds the files whose code it has put into the build. */
const bundledFiles = new Set<string>()

/** Packages with their own executable or native code. They are installed as dependencies instead of being bundled. */
const EXTERNAL = ['esbuild', 'lz4-napi']

/** Optional dependencies of bundled packages, needed only for features that P2P Core does not use. */
const UNUSED = [
  // Fastify: non-Zod schemas and request injection for tests.
  '@fastify/ajv-compiler',
  '@fastify/fast-json-stringify-compiler',
  'light-my-request',
  // pg: the binding to libpq.
  'pg-native',
  // redis: value digests.
  '@node-rs/xxhash',
  // systeminformation: temperature sensors on macOS.
  'macos-temperature-sensor',
  'osx-temperature-sensor',
]

/** CommonJS packages inside an ES module bundle still call require() for node: modules. */
const REQUIRE_BANNER = `import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);`

const asExternalSdk: Plugin = {
  name: 'service-sdk-stays-external',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^p2p-core\/service$/ }, () => ({ path: 'p2p-core/service', external: true }))
  },
}

/**
 * `import` makes Node.js evaluate every export of a built-in module, including lazy ones: fetch and WebSocket in `node:http` (11 MB of unused
 * resident memory), the root certificates in `node:tls`, the standard streams in `node:process`, and rarely used parts of `node:fs` and
 * `node:util`. This plugin gives each importer its own shim, so that only the names it uses remain in the bundle.
 */
const usedOfBuiltins: Plugin = {
  name: 'used-of-builtins',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^[^./]/ }, ({ path, kind, importer }) => {
      if (kind !== 'import-statement' || !isBuiltin(path)) return undefined
      return { path, suffix: `?${relative(root, importer)}`, namespace: 'builtin', sideEffects: false }
    })
    pluginBuild.onLoad({ filter: /.*/, namespace: 'builtin' }, ({ path }) => {
      const whole = `/* @__PURE__ */ process.getBuiltinModule('${path}')`
      const names = Object.keys(process.getBuiltinModule(path) as object)
      const exports = names.map((name) => `export const ${name} = /* @__PURE__ */ Reflect.get(${whole}, '${name}')`)
      return { contents: [...exports, `export default ${whole}`].join('\n') }
    })
  },
}

/** Keeps package.json out of the bundle. It is the only source of the version and is read at run time. */
const versionOutside: Plugin = {
  name: 'version-outside',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^p2p-core\/package\.json$/ }, ({ path }) => ({
      path,
      external: true,
      sideEffects: false,
    }))
  },
}

/** Replaces unused packages with a stub that throws, so that they are neither bundled nor resolved at run time. */
const withoutUnused: Plugin = {
  name: 'without-unused',
  setup(pluginBuild) {
    const names = new RegExp(`^(${UNUSED.join('|')})$`)
    pluginBuild.onResolve({ filter: names }, ({ path }) => ({ path, namespace: 'unused' }))
    pluginBuild.onLoad({ filter: /.*/, namespace: 'unused' }, ({ path }) => ({
      contents: `throw new Error('${path} is not part of P2P Core')`,
    }))
  },
}

/** Schema conversion needs only the type names from Zod 3, and each name is its own value. */
const zod3Names: Plugin = {
  name: 'zod-3-names',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^zod\/v3$/ }, ({ path }) => ({ path, namespace: 'zod-3-names' }))
    pluginBuild.onLoad({ filter: /.*/, namespace: 'zod-3-names' }, () => ({
      contents: 'export const ZodFirstPartyTypeKind = new Proxy({}, { get: (_, name) => name })',
    }))
  },
}

/** Drops Zod's non-English locales. Its fifty locales make up half of its code. */
const englishLocaleOnly: Plugin = {
  name: 'zod-english-only',
  setup(pluginBuild) {
    pluginBuild.onLoad({ filter: /zod[\\/]v4[\\/]locales[\\/]index\.js$/ }, () => ({
      contents: 'export { default as en } from "./en.js"',
    }))
  },
}

/** Escapes the Cyrillic letters in a package's regular expressions. esbuild leaves them, and V8 would store the whole file at twice its size. */
const latin1Only: Plugin = {
  name: 'latin-1-only',
  setup(pluginBuild) {
    const escape = (letter: string): string => `\\u${letter.charCodeAt(0).toString(16).padStart(4, '0')}`
    pluginBuild.onLoad({ filter: /systeminformation[\\/]lib[\\/]\w+\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll(/\p{Script=Cyrillic}/gu, escape),
    }))
  },
}

/**
 * With code splitting, esbuild exposes only `default` for a CommonJS package loaded through `import()`. The sources rely on the named exports
 * that Node.js also provides, so this plugin re-exports each one.
 */
const namesOfPackages: Plugin = {
  name: 'names-of-packages',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^[^./]/ }, ({ path, kind, importer, resolveDir }) => {
      const isOurs = importer.startsWith(join(root, 'src'))
      if (kind !== 'dynamic-import' || !isOurs || isBuiltin(path) || EXTERNAL.includes(path)) return undefined
      return { path, namespace: 'by-name', pluginData: resolveDir }
    })
    pluginBuild.onLoad({ filter: /.*/, namespace: 'by-name' }, async ({ path, pluginData }) => {
      const names = Object.keys(await import(path)).filter((name) => /^[\w$]+$/.test(name))
      return { contents: `export { ${names.join(', ')} } from ${JSON.stringify(path)}`, resolveDir: pluginData }
    })
  },
}

/** Puts the scripts for databases and Python into the bundle. */
const scriptFiles: Plugin = {
  name: 'script-files',
  setup(pluginBuild) {
    pluginBuild.onLoad({ filter: /(engines|python)[\\/]script-file\.ts$/ }, ({ path }) => {
      const cwd = dirname(path)
      const files = globSync('**/*.{sh,sql,py}', { cwd })
        .sort()
        .map((name) => [name.replaceAll('\\', '/'), readFileSync(join(cwd, name), 'utf8')])
      return {
        contents: `const FILES = ${JSON.stringify(Object.fromEntries(files))}; export const scriptFile = (path) => FILES[path]`,
      }
    })
  },
}

const PROGRAM = {
  outdir: dist,
  bundle: true,
  format: 'esm',
  platform: 'node',
  target: 'node24',
  conditions: ['source'],
  external: EXTERNAL,
  // Its main file is UMD, whose calls of `require` esbuild cannot follow.
  alias: { 'jsonc-parser': join(root, 'node_modules/jsonc-parser/lib/esm/main.js') },
  plugins: [
    usedOfBuiltins,
    versionOutside,
    withoutUnused,
    englishLocaleOnly,
    latin1Only,
    namesOfPackages,
    zod3Names,
    scriptFiles,
  ],
  banner: { js: REQUIRE_BANNER },
  absWorkingDir: root,
  legalComments: 'none',
  metafile: true,
  minifySyntax: true,
  minifyWhitespace: true,
  logLevel: 'warning',
  write: false,
} as const satisfies BuildOptions

/**
 * Dummy entry points that make esbuild split Zod into several chunks. V8 needs ten times a file's size to parse it, and `malloc` does not
 * reliably release that memory, which cost 3 MB in about half of all service processes.
 */
const ZOD_CUTS = Object.fromEntries(
  ['core/checks', 'core/schemas', 'core/json-schema-processors', 'core/api', 'core/index', 'classic/schemas'].map(
    (name, i) => [`chunks/zod-cut-${i}`, join(root, 'node_modules/zod/v4', `${name}.js`)],
  ),
)

/**
 * Frequently used commands. Each also gets a bundle of its own, which bin/p2p.cjs prefers: one CommonJS file loads several times faster than
 * the forty chunks that such a command shares with the rest of the program.
 */
const FREQUENT_COMMANDS =
  `nodes services projects status why history operations jobs alerts logs events trace top metrics audit
  tasks call exec env secrets restart undo rollback backups`.split(/\s+/)
/** The same for commands that always need the packages below, which are therefore part of their bundles and their code caches. */
const PACKING_COMMANDS = ['deploy', 'plan']
const PACKING_PACKAGES = ['yaml', 'semver', 'zod']
/** Packages that are otherwise loaded on demand. */
const LAZY_PACKAGES = [...PACKING_PACKAGES, 'undici']

const COMMON_JS = {
  ...PROGRAM,
  format: 'cjs',
  outExtension: { '.js': '.cjs' },
  banner: { js: '"use strict";' },
  // Turns import() into require(), so that Node.js does not have to start its ES module loader.
  supported: { 'dynamic-import': false },
} as const satisfies BuildOptions

/** Reduces the command table to one command, and leaves out the code that only the other commands reach. */
function onlyCommand({ name, usage, summary }: CommandEntry): Plugin {
  return {
    name: 'only-command',
    setup(pluginBuild) {
      const [file] = globSync(`commands/*/${name}.ts`, { cwd: join(root, 'src/cli') })
      pluginBuild.onLoad({ filter: /cli[\\/]command-table\.ts$/ }, () => ({
        contents: `import { register } from ${JSON.stringify(`./${file}`)}
          export const COMMANDS = { Commands: [{ ...${JSON.stringify({ name, usage, summary })}, load: async () => ({ register }) }] }`,
      }))
      pluginBuild.onResolve(
        { filter: /\/run-node\.ts$|\/node\/index\.ts$|\/reboot\/reboot\.ts$|^@bomb\.sh\/|^pg$|^redis$/ },
        ({ path }) => ({
          path,
          namespace: 'unused',
        }),
      )
      const lazy = LAZY_PACKAGES.filter((each) => !(PACKING_COMMANDS.includes(name) && PACKING_PACKAGES.includes(each)))
      pluginBuild.onResolve({ filter: new RegExp(`^(${lazy.join('|')})$`) }, ({ path }) => ({
        path: `./package-${path}.cjs`,
        external: true,
        sideEffects: false,
      }))
    },
  }
}

/** Defers loading `node:child_process`, which Commander imports for a feature that P2P Core does not use. */
const lazyChildProcess: Plugin = {
  name: 'lazy-child-process',
  setup(pluginBuild) {
    pluginBuild.onResolve({ filter: /^node:child_process$/ }, ({ path }) => ({ path, namespace: 'lazy' }))
    pluginBuild.onLoad({ filter: /.*/, namespace: 'lazy' }, ({ path }) => ({
      contents: ['execFile', 'execFileSync', 'spawn', 'spawnSync']
        .map((name) => `export const ${name} = (...args) => process.getBuiltinModule('${path}').${name}(...args)`)
        .join('\n'),
    }))
  },
}

/** Provides `import.meta.url` in a CommonJS bundle. */
function withModuleUrl(file: string): Pick<BuildOptions, 'banner' | 'define'> {
  const url = `require("node:url").pathToFileURL(require.resolve("./${file}")).href`
  return {
    banner: { js: `${COMMON_JS.banner.js}const __moduleUrl = ${url};` },
    define: { 'import.meta.url': '__moduleUrl' },
  }
}

function buildCommands(): Promise<BuildResult<{ write: false; metafile: true }>>[] {
  const commands = Object.values(COMMANDS)
    .flat()
    .filter(({ name }) => [...FREQUENT_COMMANDS, ...PACKING_COMMANDS].includes(name))
  return [
    build({
      ...COMMON_JS,
      entryPoints: LAZY_PACKAGES.map((name) => ({ in: name, out: `chunks/package-${name}` })),
    }),
    build({ ...COMMON_JS, entryPoints: { 'chunks/code-cache': join(root, 'src/client/code-cache.ts') } }),
    ...commands.map((command) =>
      build({
        ...COMMON_JS,
        entryPoints: { [`chunks/command-${command.name}`]: join(root, 'bin/command.ts') },
        plugins: [
          onlyCommand(command),
          ...(PACKING_COMMANDS.includes(command.name) ? [] : [lazyChildProcess]),
          ...PROGRAM.plugins,
        ],
        ...withModuleUrl(`command-${command.name}.cjs`),
      }),
    ),
  ]
}

/** Keeps the previous build in place until the new one is complete, because it may be in use. */
async function buildProgram(): Promise<void> {
  const outputs = await Promise.all([
    build({
      entryPoints: {
        p2p: join(root, 'bin/p2p.ts'),
        'push-client': join(root, 'src/cli/deploy/push-client.ts'),
        'template-tool': join(root, 'src/templates/tool/main.ts'),
        'describe-tool': join(root, 'src/service/describe-tool.ts'),
        index: join(root, 'src/index.ts'),
        service: join(root, 'src/service/sdk/index.ts'),
        decorators: join(root, 'src/service/decorators.ts'),
        script: join(root, 'src/service/script.ts'),
        'script-host': join(root, 'bin/script-host.ts'),
        testing: join(root, 'src/testing/index.ts'),
        'backup-process': join(root, 'src/node/backup/process.ts'),
        'build-tool': join(root, 'src/builds/tool/main.ts'),
        'writes-tool': join(root, 'src/runtime/writes/tool/main.ts'),
        'folder-thread': join(root, 'src/bundles/archive/thread/main.ts'),
        'log-store-thread': join(root, 'src/telemetry/logs/thread/main.ts'),
        ...ZOD_CUTS,
      },
      chunkNames: 'chunks/[name]-[hash]',
      splitting: true,
      ...PROGRAM,
    }),
    // Built separately because shared chunks contain extra code that every service process would load.
    build({
      entryPoints: {
        'service-host': join(root, 'bin/service-host.ts'),
        'service-loader': join(root, 'bin/service-loader.ts'),
      },
      chunkNames: 'chunks/host-[name]-[hash]',
      splitting: true,
      ...PROGRAM,
    }),
    build({ entryPoints: { gateway: join(root, 'bin/gateway.ts') }, ...PROGRAM }),
    // One file, because a shim outlives the files of its release.
    build({ entryPoints: { shim: join(root, 'bin/shim.ts') }, ...PROGRAM }),
    ...buildCommands(),
  ])
  const chunks = join(dist, 'chunks')
  mkdirSync(chunks, { recursive: true })
  const written = new Set<string>()
  for (const { path, contents } of outputs.flatMap(({ outputFiles }) => outputFiles.filter(isReached))) {
    const fresh = `${path}.${process.pid}`
    writeFileSync(fresh, contents)
    renameSync(fresh, path)
    written.add(path)
  }
  for (const name of readdirSync(chunks)) {
    if (!written.has(join(chunks, name))) rmSync(join(chunks, name))
  }

  const inputs = outputs.flatMap(({ metafile }) => Object.keys(metafile.inputs))
  // A plugin's virtual module is listed as `namespace:path`.
  for (const input of inputs) if (!input.includes(':')) bundledFiles.add(join(root, input))
}

/** Whether a file is an entry point or is referenced by another file. Other chunks belong to code that was tree-shaken. */
function isReached({ path }: OutputFile, _index: number, files: readonly OutputFile[]): boolean {
  const isEntryPoint = dirname(path) === dist || path.endsWith('.cjs')
  return isEntryPoint || files.some((other) => other.path !== path && other.text.includes(basename(path)))
}

async function buildServices(): Promise<void> {
  for (const entry of readdirSync(join(root, 'services'), { withFileTypes: true })) {
    if (!entry.isDirectory()) continue
    const source = join(root, 'services', entry.name)
    const target = join(dist, 'services', entry.name)
    await build({
      entryPoints: [join(source, 'main.ts')],
      outfile: join(target, 'main.js'),
      bundle: true,
      format: 'esm',
      platform: 'node',
      target: 'node24',
      tsconfigRaw: '{}',
      plugins: [asExternalSdk, usedOfBuiltins],
      banner: { js: REQUIRE_BANNER },
      sourcemap: 'inline',
      sourcesContent: false,
      logLevel: 'warning',
    })
    const manifest = join(source, 'manifest.json')
    if (existsSync(manifest)) copyFileSync(manifest, join(target, 'manifest.json'))
  }
}

/** Copies the scripts for the API pages from their packages, so that they are served from the node's own origin. */
function copyAssets(): void {
  const assets = join(dist, 'assets')
  mkdirSync(assets, { recursive: true })
  for (const [name, source] of Object.entries(ASSET_SOURCES)) {
    const file = join(root, 'node_modules', source)
    bundledFiles.add(file)

    const content = readFileSync(file)
    writeFileSync(join(assets, name), asServed(name as keyof typeof ASSET_SOURCES, content))
    writeCompressed(join(assets, name))
  }
}

function copyPython(): void {
  const isSource = (path: string): boolean => !/^(\.|__pycache__$)/.test(basename(path))
  rmSync(join(dist, 'python'), { recursive: true, force: true })
  cpSync(join(root, 'python'), join(dist, 'python'), { recursive: true, filter: isSource })
}

/** Writes Brotli and gzip versions next to a file, so that nodes do not compress at run time. */
function writeCompressed(path: string): void {
  const content = readFileSync(path)
  // For a multi-megabyte library, maximum Brotli quality takes seconds and saves only 10 %.
  const quality = content.length > 1_000_000 ? 9 : constants.BROTLI_MAX_QUALITY
  const text = { [constants.BROTLI_PARAM_MODE]: constants.BROTLI_MODE_TEXT, [constants.BROTLI_PARAM_QUALITY]: quality }
  writeFileSync(`${path}.br`, brotliCompressSync(content, { params: text }))
  writeFileSync(`${path}.gz`, gzipSync(content, { level: 9 }))
}

async function buildDashboard(): Promise<void> {
  const directory = join(dist, 'dashboard')
  const fresh = `${directory}.${process.pid}`
  const modules: string[] = []
  await buildPage({
    configFile: join(root, 'dashboard/vite.config.ts'),
    logLevel: 'warn',
    build: { outDir: fresh, emptyOutDir: true },
    plugins: [{ name: 'list-modules', moduleParsed: ({ id }) => void modules.push(id) }],
  })
  for (const entry of readdirSync(fresh, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    writeCompressed(join(entry.parentPath, entry.name))
  }
  rmSync(directory, { recursive: true, force: true })
  renameSync(fresh, directory)

  for (const id of modules) if (isAbsolute(id)) bundledFiles.add(id)
}

function emitTypes(): void {
  const tsc = join(root, 'node_modules', 'typescript', 'bin', 'tsc')
  const result = spawnSync(process.execPath, [tsc, '--noCheck', '-p', join(root, 'tsconfig.types.json')], {
    stdio: 'inherit',
  })
  if (result.status !== 0) throw new Error('emitting dist/types failed')
}

await buildProgram()
await buildServices()
copyAssets()
copyPython()
await buildDashboard()
emitTypes()
writeFileSync(join(dist, 'THIRD-PARTY-NOTICES.txt'), thirdPartyNotices([...bundledFiles]))
