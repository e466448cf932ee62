/* Writes the project in which one variant of a database runs, as a Compose file with a stand-in image or as a program. */
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { busyboxImage, type TestEngine } from '../../../e2e/support/engine.ts'
import {
  type Access,
  type Form,
  type Image,
  INIT_SCRIPTS,
  type Pick,
  SERVERS,
  type Variables,
  type Variant,
} from './database.ts'

/** The folders of this machine that hold the programs of every stand-in image. */
const SYSTEM_FOLDERS = ['/usr', '/lib', '/lib64']

export interface Project {
  /** The arguments of `p2p deploy`. */
  deploy: string[]
  /** To be stored before the deploy. */
  secrets: Variables
  /** Every directory that the service can write to and that outlives it, as its shell names them. */
  writable: string[]
}

/** Writes a project into a directory, and names it after that. */
export type WriteProject = (directory: string, access: Access) => Promise<Project>

/** The programs of an image that is based on Debian, where they differ most from BusyBox. */
const DEBIAN_PROGRAMS = Object.entries({ sh: 'dash', awk: 'mawk', sed: 'sed', od: 'od', tr: 'tr', dd: 'dd' }).map(
  ([name, program]) => ({ name: `debian/${name}`, content: `#!/usr/bin/dash\nexec /usr/bin/${program} "$@"` }),
)

/** Returns the folders of this machine that a stand-in image must mount. */
export function foldersOf(image: Image): string[] {
  return [...SYSTEM_FOLDERS, ...Object.keys(image.folders).map((key) => `${SERVERS}/${key}`)]
}

/** By default, only BusyBox and the server's own programs are in the PATH, as in an image that is based on Alpine. */
export async function loadImage(
  engine: TestEngine,
  image: Image,
  name: string,
  { scripts = {}, isDebian = false }: { scripts?: Variables; isDebian?: boolean },
): Promise<string> {
  const PATH = `${isDebian ? '/debian:' : ''}/bin:${image.env['PATH']}`
  const config = {
    Env: Object.entries({ ...image.env, PATH }).map((entry) => entry.join('=')),
    Volumes: Object.fromEntries(image.volumes.map((path) => [path, {}])),
    ExposedPorts: { [`${image.port}/tcp`]: {} },
    Entrypoint: ['docker-entrypoint.sh'],
    Cmd: image.command,
    StopSignal: image.stopSignal,
  }
  const files = [
    { name: 'bin/docker-entrypoint.sh', content: image.entrypoint },
    ...DEBIAN_PROGRAMS,
    { name: 'etc/passwd', content: 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n' },
    { name: `${INIT_SCRIPTS.slice(1)}/` },
    ...Object.entries(scripts).map(([file, content]) => ({ name: `${INIT_SCRIPTS.slice(1)}/${file}`, content })),
  ]
  await engine.load(await busyboxImage(config, files), name)
  return name
}

export function container(engine: TestEngine, image: Image, variant: Variant, pick: Pick, form: Form): WriteProject {
  const mount = pick('named', 'folder', 'none')
  const beside = pick('none', 'volume', 'folder of the node')
  const hasSecretFiles = pick(false, true)
  // A writable folder becomes a volume, whose files a fallback would restore, with any password in them.
  const scripts = pick('image', 'ro', form === 'fallback' ? 'ro' : 'rw')
  const hasScriptsInImage = scripts === 'image'
  return async (directory, access) => {
    const { env, secrets = {}, files = {}, command } = variant.setup(access)
    const outside = `${directory}-exports`
    mkdirSync(outside)
    const folders = foldersOf(image)
    const volumes = [
      ...({ named: [`data:${image.dataPath}`], folder: [`./data:${image.dataPath}`], none: [] }[mount] as string[]),
      ...({ none: [], volume: ['exports:/exports'], 'folder of the node': [`${outside}:/exports`] }[
        beside
      ] as string[]),
      ...(hasScriptsInImage ? [] : [`./init:${INIT_SCRIPTS}:${scripts}`]),
      ...folders.map((path) => `${path}:${path}:ro`),
    ]
    const names = hasSecretFiles ? Object.keys(secrets) : []
    const fromFiles = Object.fromEntries(names.map((name) => [`${name}_FILE`, `/run/secrets/${name}`]))
    const db = {
      image: await loadImage(engine, image, `localhost/${basename(directory)}/${image.name}`, {
        scripts: hasScriptsInImage ? files : {},
      }),
      command,
      environment: { ...env, ...(hasSecretFiles ? fromFiles : secrets) },
      secrets: names,
      ports: [`${access.port}:${image.port}`],
      volumes,
    }
    const compose = {
      services: { db },
      volumes: { data: {}, exports: {} },
      secrets: Object.fromEntries(names.map((name) => [name, { file: `secrets/${name}` }])),
    }
    write(directory, { 'compose.yaml': JSON.stringify(compose).replaceAll('$', '$$$$') })
    write(join(directory, 'init'), files)
    write(join(directory, 'secrets'), secrets)
    const grants = [
      'net',
      ...folders.map((path) => `read=${path}`),
      ...(beside === 'folder of the node' ? [`write=${outside}`] : []),
    ]
    return {
      deploy: [join(directory, 'compose.yaml'), '--grant', grants.join()],
      secrets: {},
      writable: [...new Set([image.dataPath, ...image.volumes]), ...(beside === 'none' ? [] : ['/exports'])],
    }
  }
}

export function program(image: Image, variant: Variant, pick: Pick): WriteProject {
  const hasVolume = pick(false, true)
  return async (directory, access) => {
    const name = basename(directory)
    const { env, secrets = {}, files = {}, command = image.command } = variant.setup(access)
    // A start script that is named like its server is recognised as that.
    const start = `./${image.command[0] ?? 'start.sh'}`
    const own = {
      ...image.env,
      ...env,
      INIT_SCRIPTS: '{folder}/init',
      ...(hasVolume && { EXPORTS: '{volume:exports}' }),
    }
    const db = {
      path: 'db',
      kind: 'exec',
      user: 'nobody',
      exec: {
        command: start,
        args: command,
        env: { ...own, PATH: [image.env['PATH'], image.rivals ?? [], '/usr/bin:/bin'].flat().join(':') },
      },
      ports: { main: access.port },
      secrets: Object.fromEntries(Object.keys(secrets).map((key) => [key, key.toLowerCase()])),
      ...(hasVolume && { volumes: ['exports'] }),
      stopSignal: image.stopSignal,
      stopTimeoutMs: 60_000,
      startTimeoutMs: 300_000,
    }
    write(directory, { 'p2p.yaml': JSON.stringify({ name, services: { db } }), [`db/${start}`]: image.entrypoint })
    chmodSync(join(directory, 'db', start), 0o755)
    write(join(directory, 'db/init'), files)
    return {
      deploy: [directory],
      secrets: Object.fromEntries(
        Object.entries(secrets).map(([key, value]) => [`${name}/${key.toLowerCase()}`, value]),
      ),
      writable: ['$P2P_DATA', ...(hasVolume ? ['$EXPORTS'] : [])],
    }
  }
}

export function write(directory: string, files: Variables): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), content)
  }
}
