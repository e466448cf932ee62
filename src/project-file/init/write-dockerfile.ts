import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { join, posix, resolve } from 'node:path'
import { parseDocument } from 'yaml'
import { decodeText } from '../../base/text/text-encoding.ts'
import { usageError } from '../../base/errors.ts'
import { containerCommand, GENERATED_START_MS, volumePath } from '../../builds/languages/generated-form.ts'
import type { GeneratedContext } from '../../builds/languages/generated-context.ts'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { generateDockerfile, languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { procfileReleaseCommand } from '../../builds/detect/procfile.ts'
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
  const source = decodeText(readFileSync(file))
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
  const { text, notes, port, directory, context } = await generateDockerfile(realpathSync(folder), language, {
    ...build,
    variables: Object.keys({ ...main.env, ...build.env }).sort(),
    secrets: buildSecretNames(build),
    volumes: [...new Set(all.flatMap((keys) => volumesOf(keys, '.')).map((volume) => volume.split(':')[1] as string))],
    start: main.command,
    release: all.map(({ release }) => release).join('\n'),
  })
  const document = parseDocument(source)
  for (const [key, keys] of services) {
    const changes = Object.entries(containerKeys(folder, keys, { port, directory, within: context.folder })).filter(
      ([each, value]) =>
        value !== undefined && JSON.stringify(value) !== JSON.stringify(keys[each as keyof ServiceKeys]),
    )
    for (const [each, value] of changes)
      document.setIn(['services', key, each], document.createNode(value, { flow: true }))
    if (keys.scratch) document.deleteIn(['services', key, 'scratch'])
    notes.push(`Changed in p2p.yaml for ${key}: ${changes.map(([each]) => each).join(', ')}`)
  }
  writeFileSync(join(folder, 'Dockerfile'), text, { flag: 'wx' })
  notes.push(writeIgnoreFile(folder, context))
  writeFileSync(file, document.toString({ lineWidth: 0 }))
  cli.stderr.write(
    `Wrote ${join(path, 'Dockerfile')}. Edit and commit it:\n${notes.map((note) => `  ${plain(note)}\n`).join('')}`,
  )
}

/** An existing .dockerignore belongs to another Dockerfile, so the new one gets its own. @returns a note */
function writeIgnoreFile(folder: string, { folder: within, withheld }: GeneratedContext): string {
  const isUsual = within === '' && !existsSync(join(folder, '.dockerignore'))
  const name = isUsual ? '.dockerignore' : 'Dockerfile.dockerignore'
  if (existsSync(join(folder, name))) return `The existing ${name} applies to it`

  // Symfony's .env holds its defaults.
  const usual = existsSync(join(folder, 'symfony.lock')) ? IGNORED : [...IGNORED, '.env']
  const ignored = within === '' ? usual : usual.map((path) => path.replace(/^(\*\*\/)?/, '**/'))
  writeFileSync(join(folder, name), `${[...ignored, ...withheld].join('\n')}\n`)
  return `Wrote ${name}, which keeps these out of the image: ${ignored.join(', ')}`
}

/** Returns what a deploy sets by itself for a generated Dockerfile. @param image.within the service's folder in the build context */
function containerKeys(
  folder: string,
  keys: ServiceKeys,
  image: { port: number; directory: string; within: string },
): object {
  const { port, directory, within } = image
  const withSiblings = within !== '' && {
    build: { context: within.replaceAll(/[^/]+/g, '..'), dockerfile: `${within}/Dockerfile` },
  }
  const { command, container, volumes, release, startTimeoutMs = GENERATED_START_MS } = keys
  const build = { ...buildSettings(keys.build) }
  for (const key of MOVED_KEYS) delete build[key]
  return {
    build: Object.keys(build).length > 0 ? build : true,
    container: { init: true, ...withSiblings, ...(typeof container === 'object' && container) },
    command: command && containerCommand(command, listens(keys)),
    release: release ?? (command === undefined ? procfileReleaseCommand(folder) : undefined),
    volumes: volumes && volumesOf(keys, directory),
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

function volumesOf({ volumes = [] }: ServiceKeys, directory: string): string[] {
  return [volumes].flat().map((volume) => {
    const [name = '', path, ...mode] = volume.split(':')
    const place = volumePath(name.replace(/=.*/, ''), path)
    return [name, posix.join(place.startsWith('/') ? '' : directory, place, '.'), ...mode].join(':')
  })
}
