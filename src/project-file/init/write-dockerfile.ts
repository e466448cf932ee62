import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseDocument } from 'yaml'
import { usageError } from '../../base/errors.ts'
import { containerCommand, GENERATED_START_MS, volumePath } from '../../builds/languages/generated-form.ts'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { generateDockerfile, languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { procfileRelease } from '../../builds/detect/procfile.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { buildSecretNames, buildSettings } from '../project/build-key.ts'
import { parseProjectFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { writeProjectFile } from './write-project-file.ts'

/** A node's build never gets these, but `docker build` would. */
const IGNORED = ['.git', '**/node_modules', '.venv', '.env.local', 'config/master.key', 'p2p.yaml']
/** The keys of `build` that become part of the Dockerfile. */
const MOVED_KEYS = ['install', 'command', 'packages', 'dockerfile'] as const

/**
 * Writes the Dockerfile that a deploy would generate for a folder, and adapts the folder's services in p2p.yaml to it. That file is in the
 * folder or in the working directory, or else it is created.
 * @throws {P2PError} if the folder has a Dockerfile, or no language with a template
 */
export async function writeDockerfile(cli: CliContext, path: string, name: string | undefined): Promise<void> {
  const folder = resolve(cli.workingDirectory, path)
  const existing = dockerfileOf(folder)
  if (existing !== undefined)
    throw usageError(`${join(path, existing)} already exists; nothing was changed. Edit or rename it`)
  const root = [folder, cli.workingDirectory].find((each) => existsSync(join(each, 'p2p.yaml')))
  if (root === undefined) await writeProjectFile(cli, path, name)
  else if (name !== undefined) throw usageError('p2p.yaml already names the project. Leave out the name')
  const file = join(root ?? folder, 'p2p.yaml')
  const source = readFileSync(file, 'utf8')
  const parsed = parseProjectFile(source, 'p2p.yaml')
  const services = Object.entries(parsed.services).filter(
    ([, keys]) => keys.path !== undefined && resolve(root ?? folder, keys.path) === folder,
  )
  const all = services.map(([, keys]) => keys)
  const main = all.find(listens) ?? all[0]
  if (!main) throw usageError(`No service in p2p.yaml has the folder ${path}. Name a service's folder with --from`)
  const language = languageOf(folder, main.command)
  if (language === undefined)
    throw usageError(
      `${path} has no server in Python, Ruby, PHP, Go or Java. Node.js needs no Dockerfile; for another language, write your own`,
    )
  const build = buildSettings(main.build) ?? {}
  const { text, notes, port } = await generateDockerfile(realpathSync(folder), language, {
    ...build,
    variables: Object.keys({ ...main.env, ...build.env }).sort(),
    secrets: buildSecretNames(build),
    volumes: [...new Set(all.flatMap(volumesOf).map((volume) => volume.split(':')[1] as string))],
    start: main.command,
  })
  const document = parseDocument(source)
  for (const [key, keys] of services) {
    const changes = Object.entries(containerKeys(folder, keys, port)).filter(
      ([each, value]) =>
        value !== undefined && JSON.stringify(value) !== JSON.stringify(keys[each as keyof ServiceKeys]),
    )
    for (const [each, value] of changes)
      document.setIn(['services', key, each], document.createNode(value, { flow: true }))
    if (keys.scratch) document.deleteIn(['services', key, 'scratch'])
    notes.push(`Changed in p2p.yaml for ${key}: ${changes.map(([each]) => each).join(', ')}`)
  }
  writeFileSync(join(folder, 'Dockerfile'), text, { flag: 'wx' })
  // Symfony's .env holds its defaults.
  const ignored = existsSync(join(folder, 'symfony.lock')) ? IGNORED : [...IGNORED, '.env']
  if (!existsSync(join(folder, '.dockerignore'))) {
    writeFileSync(join(folder, '.dockerignore'), `${ignored.join('\n')}\n`)
    notes.push(`Wrote .dockerignore, which keeps these out of the image: ${ignored.join(', ')}`)
  }
  writeFileSync(file, document.toString({ lineWidth: 0 }))
  cli.stderr.write(
    `Wrote ${join(path, 'Dockerfile')}. Edit and commit it:\n${notes.map((note) => `  ${plain(note)}\n`).join('')}`,
  )
}

/** Returns what a deploy sets by itself for a generated Dockerfile. */
function containerKeys(folder: string, keys: ServiceKeys, port: number): object {
  const { command, container, volumes, release, startTimeoutMs = GENERATED_START_MS } = keys
  const build = { ...buildSettings(keys.build) }
  for (const key of MOVED_KEYS) delete build[key]
  return {
    build: Object.keys(build).length > 0 ? build : true,
    container: { init: true, ...(typeof container === 'object' && container) },
    command: command && containerCommand(command, listens(keys)),
    release: release ?? (command === undefined ? procfileRelease(folder) : undefined),
    volumes: volumes && volumesOf(keys),
    ...(listens(keys) && {
      port: keys.port ?? port,
      startTimeoutMs,
      grant: [...new Set(['net', keys.grant ?? []].flat())],
    }),
  }
}

function listens({ command, hosts, web, port }: ServiceKeys): boolean {
  return command === undefined || (hosts ?? web ?? port) !== undefined
}

function volumesOf({ volumes = [] }: ServiceKeys): string[] {
  return [volumes].flat().map((volume) => {
    const [name = '', path, ...mode] = volume.split(':')
    return [name, volumePath(name.replace(/=.*/, ''), path), ...mode].join(':')
  })
}
