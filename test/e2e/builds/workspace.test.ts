/* Builds the services of a workspace as a node does, with real package managers, and compares each result with a clean build by hand. */
import assert from 'node:assert/strict'
import { execFileSync, execSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, createReadStream, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { createZstdDecompress } from 'node:zlib'
import { type BuildNeeds, outputDirectoryOf, runBuild } from '../../../src/builds/agent/run-build.ts'
import { BUILD_OUTPUT } from '../../../src/builds/contract/build.ts'
import { hasSameRepositoryInputs, usedHashes } from '../../../src/builds/coordinator/repository-inputs.ts'
import { unpackLayers } from '../../../src/builds/tool/layers.ts'
import { packSource } from '../../../src/builds/tool/pack-source.ts'
import { NO_PERMISSIONS } from '../../../src/bundles/permissions.ts'
import { factsOf } from '../../../src/bundles/store/artifact-facts.ts'
import { OutputTail } from '../../../src/deploy/output-tail.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { childEnvironment } from '../../../src/runtime/processes/child-environment.ts'
import { fc } from '../../support/fast-check.ts'
import { IS_EXPLORING } from '../../support/seed.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'

type Files = Record<string, string>

const TOOL = join(import.meta.dirname, '../../../dist/build-tool.js')
const PATH = [dirname(process.execPath), process.env['PATH']].join(delimiter)
const PROJECT = {
  manifest: {},
  command: 'sh main.sh',
  listens: false,
  hasHosts: false,
  permissions: NO_PERMISSIONS,
  volumes: [],
}

/** The first two have the same variables, and so can share the build of `lib`. */
const SERVICES: Readonly<Record<string, Files>> = { a: { MODE: 'one' }, b: { MODE: 'one' }, c: { MODE: 'two' } }
const MANAGERS = [
  { name: 'npm', link: '*' },
  { name: 'pnpm', link: 'workspace:*', version: '10.18.0', from: 'pnpm' },
  { name: 'yarn', link: '*', version: '1.22.22', from: 'yarn' },
  { name: 'yarn', link: 'workspace:*', version: '4.19.0', from: '@yarnpkg/cli-dist' },
]
type Manager = (typeof MANAGERS)[number]

const DATA = [
  'apps/a/data',
  'apps/b/data',
  'apps/c/more',
  'packages/lib/data',
  'packages/other/data',
  'docs/data',
  'new/data',
]
/** The paths are computed, so only the tracking of reads can find them. */
const READS = DATA.flatMap((path) => [
  `cat "$(echo __/__/${path.replaceAll('/', ':')} | tr _: ./)"`,
  `ls "$(echo __/__/${dirname(path).replaceAll('/', ':')} | tr _: ./)" | grep -v -e node_modules -e out`,
])
const PACKAGES = '"$(echo __/__/node_modules | tr _ .)"'
const SCRIPT_LINES = [
  ...READS,
  'echo $MODE',
  'rm data',
  `cat ${PACKAGES}/left; echo left >>${PACKAGES}/left`,
  `cat ${PACKAGES}/installed; echo changed >>${PACKAGES}/installed`,
]
const SCRIPTS = ['apps/a/build.sh', 'apps/b/build.sh', 'packages/lib/build.sh']
const EDIT = fc.oneof(
  fc.tuple(fc.constantFrom(...DATA), fc.option(fc.stringMatching(/^[a-z]{4}$/), { nil: undefined })),
  fc.tuple(fc.constantFrom(...SCRIPTS), fc.subarray(SCRIPT_LINES, { maxLength: 3 }).map(scriptOf)),
)

function scriptOf(lines: readonly string[]): string {
  return `{ ${['cat data', ...lines].join('; ')}; } >out 2>/dev/null; true`
}

function workspaceFiles({ name, link, version }: Manager, postinstall: string | undefined): Files {
  const member = (folder: string, dependencies: object = {}): Files => ({
    [`${folder}/package.json`]: JSON.stringify({
      name: folder.replace(/\w+/, '@shop'),
      version: '1.0.0',
      scripts: { build: 'sh build.sh' },
      dependencies,
    }),
    [`${folder}/build.sh`]: scriptOf([]),
    [`${folder}/data`]: folder,
  })
  const main = `cat out; node -p "require('fs').readFileSync(require.resolve('@shop/lib/out'), 'utf8')"; cat generated 2>/dev/null; true`
  const services = Object.keys(SERVICES).map((service) => ({
    ...member(`apps/${service}`, { '@shop/lib': link }),
    [`apps/${service}/main.sh`]: main,
  }))

  const root = { private: true, packageManager: version && `${name}@${version}`, scripts: { postinstall } }
  return Object.assign(
    {
      '.gitignore': 'node_modules\n.yarn\nout\ngenerated\n',
      'package.json': JSON.stringify({ ...root, ...(name !== 'pnpm' && { workspaces: ['apps/*', 'packages/*'] }) }),
      ...(name === 'pnpm' && { 'pnpm-workspace.yaml': 'packages: [apps/*, packages/*]\n' }),
      ...(version?.startsWith('4') && { '.yarnrc.yml': 'nodeLinker: node-modules\n' }),
      'install.sh':
        'cat "$(echo docs:data | tr : /)" >apps/a/generated; mkdir -p node_modules; echo $MODE >node_modules/installed',
      'docs/data': 'docs',
    },
    member('packages/lib'),
    member('packages/other'),
    ...services,
  )
}

/** A workspace, and a node with one cache for all its services. */
async function createWorkspace(t: TestContext, manager: Manager, postinstall?: string) {
  const directory = realpathSync(temporaryDirectory(t))
  const top = join(directory, 'repository')
  const home = join(directory, 'home')
  const cache = join(directory, 'builds/cache')
  const scratch = (): string => mkdtempSync(join(directory, 'scratch'))
  const shell = (line: string, cwd: string, variables: Files = {}): string => {
    const env = { ...childEnvironment(process.env), PATH: `${home}/bin:${PATH}`, HOME: home, ...variables }
    return execSync(line, { cwd, env, encoding: 'utf8', stdio: 'pipe' })
  }

  await writeFolder(top, workspaceFiles(manager, postinstall))
  mkdirSync(home)
  if (manager.from) shell(`npm install --global --prefix "$HOME" ${manager.from}@${manager.version}`, home)
  shell(`git init -q && ${manager.name} install && git clean -fdXq`, top)

  const sources = new Map<string, { bundle: string; sizeBytes: number }>()
  const needs: BuildNeeds = {
    clock: systemClock,
    bootId: 'boot',
    memoryBytes: 2 ** 32,
    disk: async () => ({ totalBytes: 1, freeBytes: 1 }),
    tool: { command: [process.execPath, TOOL], readable: [] },
    fetchBundle: async () => {},
    store: {
      get: (digest) => sources.get(digest) as never,
      read: (digest) => createReadStream(sources.get(digest)?.bundle ?? '') as never,
    },
    host: {
      async runBuildProcess({ command: [program = '', ...args], cwd, env, path, takeInput, takeOutput }) {
        const child = spawn(program, args, {
          cwd,
          env: { ...childEnvironment(process.env), ...env, PATH: [...path, PATH].join(delimiter) },
        })
        if (takeInput) takeInput(child.stdin)
        else child.stdin.end()
        takeOutput(child.stdout, child.stderr)
        const [code, signal] = await once(child, 'close')
        return { code, signal } as never
      },
    },
  }

  const last = new Map<string, { outer: object; output: string }>()
  /** Builds a service unless the leader would reuse its last build. @returns what it prints, and the build's log */
  const deploy = async (service: string): Promise<{ output: string; log: string }> => {
    const bundle = join(scratch(), 'bundle')
    const options = { name: service, project: PROJECT }
    const { digest, sizeBytes, manifest, build } = await packSource(join(top, 'apps', service), bundle, options, {})
    const hashes = factsOf(manifest, {} as never).outer
    assert.ok(hashes && build)
    const previous = last.get(service)
    if (previous && hasSameRepositoryInputs(previous as never, hashes)) return { output: previous.output, log: '' }

    sources.set(digest, { bundle, sizeBytes })
    const log = new OutputTail(systemClock, BUILD_OUTPUT, () => {})
    const names = { id: '', project: 'shop', service, cache: '', source: digest, salt: '' }
    const job = {
      ...names,
      ...build,
      env: { ...SERVICES[service] },
      secrets: {},
      timeoutMs: 600_000,
      zstd: { runsHere: false },
    }
    const { files, used } = await runBuild(needs, job as never, { directory: cache, log, cancelled: t.signal }).finally(
      () => log.stop(),
    )

    const unpacked = scratch()
    const contentOf = (layer: string) => () =>
      createReadStream(join(outputDirectoryOf(cache), layer)).compose(createZstdDecompress())
    await unpackLayers(
      files.slice(0, -1).map((layer) => ({ digest: layer.digest, from: contentOf(layer.digest) })),
      unpacked,
    )
    const output = shell('sh main.sh', join(unpacked, 'app/apps', service))
    rmSync(unpacked, { recursive: true })

    last.set(service, { outer: { ownId: hashes.ownId, used: usedHashes(hashes, used) }, output })
    return { output, log: log.lines.join('\n') }
  }

  const byHand = (service: string): string => {
    const clone = scratch()
    cpSync(top, clone, { recursive: true })
    shell(`${manager.name} install`, clone, SERVICES[service])
    return shell(
      `(cd ../../packages/lib && sh build.sh) && sh build.sh && sh main.sh`,
      join(clone, 'apps', service),
      SERVICES[service],
    )
  }

  const edit = async (path: string, content: string | undefined): Promise<void> => {
    if (content === undefined) rmSync(join(top, path), { force: true })
    else await writeFolder(top, { [path]: content })
    // Git has no empty folders.
    execFileSync('find', [top, '-mindepth', '1', '-type', 'd', '-empty', '-not', '-path', '*/.git/*', '-delete'])
  }

  /** @returns the commands that have run, as `SERVICE:install` or `SERVICE:FOLDER` */
  const push = async (): Promise<string[]> => {
    const ran: string[] = []
    for (const service of Object.keys(SERVICES)) {
      const { log } = await deploy(service)
      for (const [, folder] of log.matchAll(/^(\S*)\$ \w+ (?:install|ci|run build)/gm))
        ran.push(`${service}:${folder || 'install'}`)
    }
    return ran
  }
  return { deploy, byHand, edit, push }
}

for (const manager of MANAGERS) {
  test(`${manager.name} ${manager.version ?? ''} installs a workspace once, and builds only what has changed`, async (t) => {
    const { edit, push } = await createWorkspace(t, manager)
    assert.deepEqual(await push(), [
      'a:install',
      'a:packages/lib',
      'a:apps/a',
      'b:apps/b',
      'c:packages/lib',
      'c:apps/c',
    ])

    await edit('apps/a/data', 'changed')
    await edit('packages/other/data', 'changed')
    await edit('docs/data', 'changed')
    assert.deepEqual(await push(), ['a:apps/a'])

    await edit('apps/b/added', '')
    assert.deepEqual(
      (await push()).filter((each) => !each.startsWith('b:')),
      [],
    )
  })
}

for (const postinstall of [undefined, 'sh install.sh']) {
  test(`after random edits, each service equals a clean build, ${postinstall ? 'with' : 'without'} an install script`, async (t) => {
    const managers = IS_EXPLORING ? MANAGERS : MANAGERS.slice(0, 1)
    const [manager] = fc.sample(fc.constantFrom(...managers), 1) as [Manager]
    const { deploy, byHand, edit } = await createWorkspace(t, manager, postinstall)

    const scripts = fc.sample(fc.subarray(SCRIPT_LINES, { minLength: 2, maxLength: 4 }), SCRIPTS.length)
    for (const [at, path] of SCRIPTS.entries()) await edit(path, scriptOf(scripts[at] ?? []))

    const history: unknown[] = [manager, scripts]
    for (const edits of fc.sample(fc.array(EDIT, { minLength: 1, maxLength: 2 }), IS_EXPLORING ? 12 : 4)) {
      history.push(edits)
      for (const [path, content] of edits) await edit(path, content)
      for (const service of Object.keys(SERVICES))
        assert.equal((await deploy(service)).output, byHand(service), `${service} after ${JSON.stringify(history)}`)
    }
  })
}
