import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { messageOf } from '../../src/base/errors.ts'
import type { CliContext } from '../../src/client/context.ts'
import { readFileProject } from '../../src/project-file/project/file-project.ts'
import { parseProjectFile } from '../../src/project-file/project/project-file.ts'
import { SERVICE, type ServiceKeys } from '../../src/project-file/project/service-keys.ts'
import { DataFile, describeKeys, loadConfig } from '../../src/config/index.ts'
import { codeIn } from './markdown-code.ts'

type Mapping = Record<string, unknown>

/** A block for another program names its file in a comment on the first line, such as `# compose.yaml`. */
const NAMED_FILE = /^# *(?:\S*\/)?([\w.-]+\.ya?ml)\b/
/** GitHub workflows and Prometheus configurations need no such comment. */
const FOREIGN_KEY = /^(?:jobs|scrape_configs):/m
const HERE_DOCUMENT = /^.*\bp2p\.yaml\b.*\n(?<=<<.*\n)([\s\S]*?)^EOF$/gm
/** Inline code with a placeholder, the fields of a message, an environment's removal of a key, or Compose's `restart`. */
const NOT_A_SETTING = /…|\b[A-Z]{2,}\b|\{ \w+,|: null$|^restart: [a-z]/
const NODE_KEYS = new Set(describeKeys().map(({ key }) => key.replace(/\..*/, '')))

/** Returns the YAML of a page that is meant for P2P Core: blocks, here-documents, and inline `key: value` with one of our keys. */
export function yamlIn(markdown: string): string[] {
  return codeIn(markdown).flatMap(({ text, language, isInline }) => {
    if (isInline) {
      const [, key = ''] = /^([\w-]+): /.exec(text) ?? []
      return (Object.hasOwn(SERVICE.shape, key) || NODE_KEYS.has(key)) && !NOT_A_SETTING.test(text) ? [text] : []
    }
    if (!/^ya?ml$/.test(language)) return [...text.matchAll(HERE_DOCUMENT)].map(([, body = '']) => body)
    const [, file = 'p2p.yaml'] = NAMED_FILE.exec(text) ?? []
    return FOREIGN_KEY.test(text) || !/^(?:p2p|node|coordinator|worker)/.test(file) ? [] : [text]
  })
}

/**
 * Checks a `p2p.yaml`, a part of one (top-level keys, services, or the keys of a service), or a part of a node's configuration.
 * @returns the complaints, if it is none of these
 */
export async function yamlProblem(text: string): Promise<string | undefined> {
  const complaints: string[] = []
  try {
    for (const read of readingsOf(text)) {
      try {
        await read()
        return undefined
      } catch (error) {
        complaints.push(messageOf(error).replace(/; known keys: .*/g, ''))
      }
    }
  } catch (error) {
    return messageOf(error)
  }
  return complaints.join('\nor ')
}

function readingsOf(text: string): (() => unknown)[] {
  const value = new DataFile(text, 'p2p.yaml').value as Mapping
  const asProject = (keys: Mapping) => () =>
    parseProjectFile(JSON.stringify({ name: 'shop', services: { web: {} }, ...keys }), 'p2p.yaml')
  if ('name' in value && 'services' in value) return [() => readWholeProject(text)]
  if ('services' in value || 'environments' in value) return [asProject(value)]
  const asPart = [asProject({ services: { web: value } }), asProject({ services: value }), asProject(value)]
  if (NAMED_FILE.exec(text)?.[1]?.startsWith('p2p')) return asPart
  const asNode = (flags: Mapping) => () => loadConfig({ file: 'node.yaml', text, flags })
  const roles = [{ coordinator_mode: true }, { coordinator_addresses: ['a:8001'], bind_address: '127.0.0.1' }]
  return [...asPart, ...roles.map(asNode)]
}

/** Reads a file as `p2p deploy` does, among stand-ins for the folders and files that it names. */
export async function readWholeProject(text: string): Promise<void> {
  const root = mkdtempSync(join(tmpdir(), 'p2p-docs-'))
  // Paths may lead to the parent folder.
  const folder = join(root, 'project')
  const create = (name: string, content: string): void => {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), content)
  }
  try {
    create('p2p.yaml', text)
    for (const environment of environmentsOf(text)) {
      const services: ServiceKeys[] = Object.values(parseProjectFile(text, 'p2p.yaml', environment).services)
      for (const { path, config, 'env-file': files = [] } of services) {
        if (path !== undefined) mkdirSync(join(folder, path), { recursive: true })
        if (typeof config === 'string') create(config, '{}')
        for (const file of [files].flat()) create(file, 'EXAMPLE=1')
      }
    }
    await readProjectIn(folder, 'p2p.yaml', text)
  } finally {
    rmSync(root, { recursive: true })
  }
}

/** Reads a project's file with each of its environments. @throws {CliError} */
export async function readProjectIn(folder: string, file: string, text: string): Promise<void> {
  const cli = { workingDirectory: folder, environment: {}, stderr: { write: () => {} } } as Partial<CliContext>
  for (const environment of environmentsOf(text))
    await readFileProject(cli as CliContext, file, { environment, job: true })
}

function environmentsOf(text: string): (string | undefined)[] {
  const { environments } = new DataFile(text, 'p2p.yaml').value as { environments?: Mapping }
  return [undefined, ...Object.keys(environments ?? {})]
}
