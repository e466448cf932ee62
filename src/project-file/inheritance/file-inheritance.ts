/* Lists what a variant gets from a `p2p.yaml` and from its services' folders, and applies the inheritance rule to that. */
import { basename, dirname, join, relative, resolve } from 'node:path'
import { recordOf } from '../../base/json/parse-json.ts'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isProductionName } from '../../base/services/environments.ts'
import { isMethodsTarget, parseUse } from '../../base/services/uses.ts'
import { dockerfileOf, usesSdk } from '../../builds/detect/detect-service.ts'
import { procfileOf } from '../../builds/detect/procfile.ts'
import { wordsOf } from '../../builds/packing/ignored-files.ts'
import type { CliContext } from '../../client/context.ts'
import { isWithinRoot } from '../../client/within-root.ts'
import { isWebAppManifest, type Manifest } from '../../service/index.ts'
import { buildSettings } from '../project/build-key.ts'
import { hostPlaceholder } from '../project/host-placeholder.ts'
import { nameInCluster, type ParsedFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import {
  accessInMount,
  accessInText,
  committedEnvFiles,
  copiedEnvFiles,
  isCredentialFile,
  loadedFilesIn,
  parseSettings,
  textOf,
  variablesIn,
} from './carried-files.ts'
import { type Danger, dangerOf, inheritanceProblems, type Setting } from './inheritance-rule.ts'
import {
  type ProductionAccess,
  accessInCommand,
  accessInSettings,
  accessInValue,
  hasPlaceholder,
  type KnownHosts,
  isLoopback,
  isRoutedBy,
} from './production-access.ts'
import { outsideDatabasesIn } from './framework-settings.ts'

type Path = readonly string[]

/** A deployment of a project that is not production. */
export interface FileVariant {
  kind: 'environment' | 'preview' | 'rehearsal' | 'development'
  /** The environment that holds the variant's own values. The file need not have it. */
  environment: string
  /** The file before any change for this kind of variant, with that environment applied if the file has it. */
  file: ParsedFile
}

/** One service of the variant. */
interface Source extends FileVariant {
  /** Its working directory is that of the file. */
  cli: CliContext
  key: string
  keys: ServiceKeys
  /** The service's folder, or else that of the file. */
  folder: string
}

/** A text in a service's keys or in its manifest. */
interface Value {
  path: Path
  isVariable?: boolean
  found: ProductionAccess[]
}

const VARIANT_NAMES = { preview: 'a preview', rehearsal: 'a rehearsal', development: 'p2p dev' } as const
const VARIABLE_MAPS = ['env', 'build.env', 'exec.env', 'container.env', 'container.build.args']
const SETTING_MAPS = ['config', 'settings', 'health.headers']
const TEXT_MAPS = ['exec.files', 'container.files']
const COMMANDS = [
  'command',
  'release',
  'build',
  'build.install',
  'build.command',
  'backup.dump',
  'backup.load',
  ...['exec', 'container', 'health'].flatMap((key) => [`${key}.command`, `${key}.args`]),
]
const ENV_FILE_NAME = /(^|\/)\.env(\.[\w.-]+)?$|\.env$/

/**
 * @param cli its working directory is that of the file
 * @returns a line for each reason to refuse the variant
 */
export async function fileInheritanceProblems(cli: CliContext, variant: FileVariant): Promise<string[]> {
  const { kind, environment, file } = variant
  const settings: Setting[] = []
  for (const [key, keys] of Object.entries(file.services)) {
    const source = { ...variant, cli, key, keys, folder: resolve(cli.workingDirectory, keys.path ?? '.') }
    const ofService = await settingsOf(source)
    // Previews and rehearsals leave out the services that run on a schedule.
    const isLeftOut = keys.cron !== undefined && (kind === 'preview' || kind === 'rehearsal')
    settings.push(...ofService.map((setting) => (isLeftOut ? { ...setting, danger: undefined } : setting)))
  }

  return inheritanceProblems(settings, {
    variant: kind === 'environment' ? environment : VARIANT_NAMES[kind],
    names: file.environment === environment ? file.shared : [],
    place: `${file.placeOf(['shared'])}: environments.${environment}.shared`,
    lineFor: (names) => `write "shared: [${names.join(', ')}]" under environments.${environment}`,
  })
}

async function settingsOf(source: Source): Promise<Setting[]> {
  const { kind, keys } = source
  const manifest = await folderManifest(source)
  const references = clusterReferences(source, manifest)
  return [
    ...valuesIn(source, keys).map((value) => withHostAdvice(source, valueSetting(source, value), value)),
    ...manifestSettings(source, manifest),
    ...procfileSettings(source),
    ...(await namedFiles(source, manifest)),
    ...(await loadedVariables(source, manifest)),
    ...(await frameworkSettings(source, manifest)),
    ...(await imageSettings(source)),
    // The coordinator never gives these to a preview or a rehearsal, and the node of `p2p dev` does not have them.
    ...(kind === 'environment' ? references : references.map((each) => ({ ...each, danger: undefined }))),
  ]
}

/** @param path within the service */
function inherits({ file, environment, key }: Source, path: Path): boolean {
  return file.environment !== environment || file.inherits(['services', key, ...path])
}

function at(keys: object, path: Path): unknown {
  return path.reduce<unknown>((value, key) => recordOf(value)[key], keys)
}

function entriesAt(keys: object, path: string): [string, unknown][] {
  return Object.entries(recordOf(at(keys, path.split('.'))))
}

function listOf(value: unknown): string[] {
  return [value].flat().filter((each) => typeof each === 'string')
}

/** Describes a key of the service. @param example what the user would write in its place */
function keySetting(source: Source, path: Path, danger: Danger | undefined, example: string): Setting {
  const { file, environment, key } = source
  const line = path.reduceRight((inner, name) => `{ ${name}: ${inner} }`, example).slice(2, -2)
  const removal = example === 'null' ? '' : ', or remove it there with null'
  return {
    names: [[key, ...path].join('.')],
    subject: `"${path.join('.')}" of ${key}`,
    danger: inherits(source, path) ? danger : undefined,
    place: () => file.placeOf(['services', key, ...path]),
    override: `Write "${line}" under environments.${environment}.services.${key}${removal}`,
  }
}

/** @param keys a service's keys, or a manifest */
function valuesIn(source: Source, keys: object): Value[] {
  const hosts = knownHostsOf(source, keys)
  const variables = VARIABLE_MAPS.flatMap((map) =>
    entriesAt(keys, map).map(([name, value]) => ({
      path: [...map.split('.'), name],
      isVariable: true,
      found: accessInValue(name, String(value), knownHostsOf(source, keys, name)),
    })),
  )
  const settings = SETTING_MAPS.flatMap((map) =>
    accessInSettings(recordOf(at(keys, map.split('.'))), hosts).map(({ path, found }) => ({
      path: [...map.split('.'), ...path],
      found,
    })),
  )
  const texts = TEXT_MAPS.flatMap((map) =>
    entriesAt(keys, map).map(([name, text]) => ({
      path: [...map.split('.'), name],
      found: accessInText(name, String(text), hosts),
    })),
  )
  const buildSecrets = entriesAt(keys, 'container.build.secrets').map(([name]): Value => {
    const found: ProductionAccess[] = [{ kind: 'credential', text: name, part: name }]
    return { path: ['container', 'build', 'secrets', name], found }
  })
  const commands = commandsIn(keys).map(({ path, line }) => ({ path, found: accessInCommand(line, hosts) }))
  return [...variables, ...settings, ...texts, ...buildSecrets, ...commands]
}

function commandsIn(keys: object): { path: Path; line: string }[] {
  return COMMANDS.map((name) => name.split('.')).flatMap((path) => {
    const words = listOf(at(keys, path))
    // The program decides what its arguments mean.
    const program = path.at(-1) === 'args' ? listOf(at(keys, [...path.slice(0, -1), 'command'])) : []
    return words.length > 0 ? { path, line: [...program, ...words].join(' ') } : []
  })
}

/** A service reaches the project's ports on loopback. So `DB_HOST: 127.0.0.1` is the project's own if `DB_PORT` is a placeholder. */
function knownHostsOf({ file }: Source, keys: object, variable = ''): KnownHosts {
  const name = variable.replace(/HOST(NAME|ADDR)?$/, 'PORT')
  const ports = VARIABLE_MAPS.flatMap((map) => listOf(at(keys, [...map.split('.'), name])))
  return {
    isOwn: (host) => name !== variable && isLoopback(host) && ports.some(hasPlaceholder),
    ofProduction: productionHosts(file).map(({ host }) => host),
  }
}

/** Lists the hosts of the file itself, and of each environment that is production, with the keys of their services. */
function productionHosts({ variants: [base, ...others], environments }: ParsedFile): { key: string; host: string }[] {
  const productions = others.filter(
    ({ name }, index) => name === base?.name || isProductionName(environments[index] ?? ''),
  )
  const services = [base, ...productions].flatMap((each) => Object.entries(each?.services ?? {}))
  return services.flatMap(([key, { hosts }]) => listOf(hosts).map((host) => ({ key, host })))
}

/** One placeholder gives every variant its own address, so it is a better fix for production's URL than a value in each environment. */
function withHostAdvice({ file }: Source, setting: Setting, { path, found: [first] }: Value): Setting {
  if (first?.kind !== 'site' || !['env', 'build', 'container'].includes(path[0] ?? '')) return setting

  const key = productionHosts(file).find(({ host }) => !host.startsWith('*') && isRoutedBy(host, first.part))?.key
  if (key === undefined) return setting

  const advice = `Write ${hostPlaceholder(key)} in place of the hostname, so that each copy gets its own`
  return { ...setting, override: `${advice}. Or ${setting.override.replace(/^W/, 'w')}` }
}

function valueSetting(source: Source, { path, isVariable, found }: Value): Setting {
  const { file, environment, key } = source
  const setting = keySetting(source, path, dangerOf(found), 'VALUE')
  if (!isVariable) return setting

  const name = path.at(-1) ?? ''
  const isOfProject = path.length === 2 && Object.hasOwn(file.env ?? {}, name) && !hasOwnVariable(source, name)
  if (!isOfProject) return { ...setting, names: [name], subject: `${name} of ${key}` }

  return {
    ...setting,
    names: [name],
    subject: name,
    place: () => file.placeOf(['env', name]),
    override: `Write "env: { ${name}: VALUE }" under environments.${environment}, or remove it there with null`,
  }
}

/** Whether a service sets a variable itself, in any environment. */
function hasOwnVariable({ file, key }: Source, name: string): boolean {
  return file.variants.some(({ services }) => Object.hasOwn(services[key]?.env ?? {}, name))
}

/** Whether production runs the service's folder too. */
function hasProductionFolder(source: Source): boolean {
  const { cli, file, keys, folder } = source
  if (keys.path === undefined) return false

  const paths = file.variants.slice(0, 1).flatMap(({ services }) => Object.values(services).map(({ path }) => path))
  return inherits(source, ['path']) || listOf(paths).some((path) => resolve(cli.workingDirectory, path) === folder)
}

async function folderManifest(source: Source): Promise<Partial<Manifest>> {
  if (!hasProductionFolder(source)) return {}

  const manifest = parseSettings((await textOf(source.cli, join(source.folder, 'manifest.json'))) ?? '')
  return isWebAppManifest(manifest) ? {} : recordOf(manifest)
}

/** The file's keys replace those of the folder's manifest, so each fix is a key of the file. */
function manifestSettings(source: Source, manifest: Partial<Manifest>): Setting[] {
  const { keys, key } = source
  const isReplaced = ({ path, isVariable }: Value): boolean => {
    const [first = '', second = ''] = path
    const isRuntimeVariable = isVariable === true && second !== 'build'
    if (isRuntimeVariable && Object.hasOwn({ ...keys.env, ...keys.secrets }, path.at(-1) ?? '')) return true
    if (first === 'config' && typeof keys.config === 'string') return true
    if (keys.command !== undefined && (first === 'release' || ['command', 'args'].includes(second))) return true
    return at(keys, ['env', 'config', 'container'].includes(first) ? [first, second] : [first]) !== undefined
  }

  const values = valuesIn(source, manifest).filter((value) => !isReplaced(value))
  return values.map(({ path, isVariable, found }) => {
    const name = path.at(-1) ?? ''
    const setting = keySetting(source, isVariable && path[1] !== 'build' ? ['env', name] : path, undefined, 'VALUE')
    return {
      ...inFolder(source, setting, 'manifest.json'),
      ...(isVariable && { names: [name], subject: `${name} of ${key}` }),
      danger: dangerOf(found),
    }
  })
}

/** A service with `command` uses no line of the folder's Procfile. */
function procfileSettings(source: Source): Setting[] {
  const { cli, keys, folder } = source
  if (keys.command !== undefined || !hasProductionFolder(source) || !isWithinRoot(cli, join(folder, 'Procfile')))
    return []

  const lines = procfileOf(folder)
  return Object.entries({ release: lines.get('release'), command: lines.get('web') }).flatMap(([name, line]) => {
    if (line === undefined || Object.hasOwn(keys, name)) return []

    const setting = inFolder(source, keySetting(source, [name], undefined, 'COMMAND'), 'Procfile')
    return { ...setting, danger: dangerOf(accessInCommand(line, knownHostsOf(source, keys))) }
  })
}

/** Moves a setting to a file in the service's folder. A null in `p2p.yaml` cannot remove it from there. */
function inFolder({ cli, folder }: Source, setting: Setting, file: string): Setting {
  return {
    ...setting,
    place: () => relative(cli.workingDirectory, join(folder, file)),
    override: setting.override.replace(/, or remove .*/, ''),
  }
}

/** Lists the files that the service's keys name: env files, a configuration, mounts, packed credentials, and env files in commands. */
async function namedFiles(source: Source, manifest: Partial<Manifest>): Promise<Setting[]> {
  const { cli, key, keys, folder, environment } = source
  const hosts = knownHostsOf(source, keys)
  const settings: Setting[] = []
  const add = (path: Path, file: string, danger: Danger | undefined, example: string): void => {
    const isOfManifest = at(keys, path) === undefined
    const setting = { ...keySetting(source, path, danger, example), names: [file, file.replace(/^\.\//, '')] }
    const described = { ...setting, subject: `the file ${file} in "${path.join('.')}" of ${key}` }
    settings.push(isOfManifest ? { ...inFolder(source, described, 'manifest.json'), danger } : described)
  }

  for (const file of listOf(keys['env-file'])) add(['env-file'], file, 'envFile', `${environment}.env`)

  for (const file of listOf(keys.config))
    add(['config'], file, dangerOf(accessInText('config.yaml', (await textOf(cli, file)) ?? '', hosts)), 'FILE')

  const container = { ...recordOf(manifest.container), ...recordOf(keys.container) }
  for (const [target, mounted] of entriesAt(container, 'mounts')) {
    const found = await accessInMount(cli, resolve(folder, String(mounted)), hosts)
    add(['container', 'mounts', target], String(mounted), dangerOf(found), 'FILE')
  }

  for (const file of listOf(keys.files ?? manifest['files']))
    if (await isCredentialFile(cli, resolve(folder, file))) add(['files'], file, 'credential', '[.]')

  for (const { path, line } of commandsIn(keys)) {
    for (const file of wordsOf([line]).filter((word) => ENV_FILE_NAME.test(word)))
      if (await isCredentialFile(cli, resolve(folder, file))) add(path, file, 'envFile', 'COMMAND')
  }
  return settings
}

/** Lists the variables in the `.env` files that the app loads by itself. A variable that the service already has takes precedence there. */
async function loadedVariables(source: Source, manifest: Partial<Manifest>): Promise<Setting[]> {
  const { cli, key, keys, folder } = source
  const files = hasProductionFolder(source) ? await loadedFiles(source) : []
  if (files.length === 0) return []

  const given = await givenVariables(source, manifest)
  const settings: Setting[] = []
  for (const file of files) {
    const shown = relative(cli.workingDirectory, join(folder, file))
    for (const [name, value] of Object.entries(await variablesIn(cli, join(folder, file)))) {
      settings.push({
        ...inFolder(source, keySetting(source, ['env', name], undefined, 'VALUE'), file),
        names: [name, shown],
        subject: `${name} from the folder of ${key}`,
        danger: Object.hasOwn(given, name)
          ? undefined
          : dangerOf(accessInValue(name, value, knownHostsOf(source, keys, name))),
      })
    }
  }
  return settings
}

/** Returns the variables that the service is started with. A secret has its name in place of its value. */
async function givenVariables({ cli, keys }: Source, manifest: Partial<Manifest>): Promise<Record<string, unknown>> {
  const ofEnvFiles = await Promise.all(listOf(keys['env-file']).map((file) => variablesIn(cli, file)))
  const maps = [manifest.env, ...ofEnvFiles, keys.env, keys.secrets]
  return Object.fromEntries(maps.flatMap((map) => Object.entries(map ?? {})))
}

/** A development server loads none of a framework's settings for production. */
async function frameworkSettings(source: Source, manifest: Partial<Manifest>): Promise<Setting[]> {
  const { cli, kind, key, keys, folder } = source
  if (!hasProductionFolder(source)) return []

  const found = await outsideDatabasesIn(
    cli,
    folder,
    await givenVariables(source, manifest),
    knownHostsOf(source, keys),
  )
  return found.map(({ file, name, isLoaded, override }) => {
    const shown = relative(cli.workingDirectory, join(folder, file))
    const danger = isLoaded && kind !== 'development' ? 'database' : undefined
    return { names: [shown], subject: `"${name}" from the folder of ${key}`, danger, place: () => shown, override }
  })
}

/** Lists the `.env` files in the service's folder that production gets, and that the variant would find too. */
async function loadedFiles(source: Source): Promise<string[]> {
  const { kind, keys, folder } = source
  const envFiles = envFilesOfOthers(source)
  const isEnvFile = (name: string): boolean => envFiles.includes(join(folder, name))
  const committed = buildSettings(keys.build) ? await committedEnvFiles(folder) : []
  // An `env-file` is not packed.
  if (kind !== 'development') return committed.filter((name) => !isEnvFile(name))

  // `p2p dev` runs the app beside all of these files, but a development server loads none that is named after production.
  const ofProduction = [...committed, ...(await copiedFiles(source))]
  const loaded = loadedFilesIn(folder).filter((name) => !name.includes('.prod'))
  return loaded.filter((name) => ofProduction.includes(name) || isEnvFile(name))
}

/** Returns the absolute paths of the env files that the service has in any environment, but not in this variant. */
function envFilesOfOthers({ cli, file, keys }: Source): string[] {
  const pathsOf = (service: ServiceKeys): string[] =>
    listOf(service['env-file']).map((path) => resolve(cli.workingDirectory, path))
  const all = file.variants.flatMap(({ services }) => Object.values(services).flatMap(pathsOf))
  return all.filter((path) => !pathsOf(keys).includes(path))
}

/** Lists the env files that the user's own engine would copy into the service's image. */
async function copiedFiles(source: Source): Promise<string[]> {
  const { cli, keys, folder } = source
  const dockerfile = dockerfileOf(folder)
  const isProgram = keys.container === false || keys.exec !== undefined || usesSdk(folder)
  if (dockerfile === undefined || isProgram || buildSettings(keys.build) || !hasProductionFolder(source)) return []

  const own = listOf(keys['env-file']).map((path) => resolve(cli.workingDirectory, path))
  const copied = await copiedEnvFiles(cli, folder, join(folder, dockerfile), envFilesOfOthers(source))
  return copied.filter((name) => !own.includes(join(folder, name)))
}

async function imageSettings(source: Source): Promise<Setting[]> {
  const { cli, kind, key, keys, folder } = source
  const settings: Setting[] = []
  for (const file of kind === 'development' ? [] : await copiedFiles(source)) {
    const shown = relative(cli.workingDirectory, join(folder, file))
    const variables = Object.entries(await variablesIn(cli, shown))
    settings.push({
      names: [shown],
      subject: `the file ${shown} in the image of ${key}`,
      danger: dangerOf(
        variables.flatMap(([name, value]) => accessInValue(name, value, knownHostsOf(source, keys, name))),
      ),
      place: () => source.file.placeOf(['services', key, 'path']),
      override: `Add the line "${file}" to .dockerignore, and pass its variables with "env-file"`,
    })
  }
  return settings
}

/** Lists what the service names in the cluster or on its nodes: secrets, other services, folders and a backup destination. */
function clusterReferences(source: Source, manifest: Partial<Manifest>): Setting[] {
  const { file, key, keys } = source
  const isOutside = (secret: unknown): boolean =>
    typeof secret === 'string' && secret.includes('/') && !secret.replace(/^\//, '').startsWith(`${file.name}/`)

  const secrets = ['secrets', 'build.secrets'].flatMap((map) =>
    entriesAt(keys, map).map(([name, secret]): Setting => {
      const example = basename(String(secret))
      const setting = keySetting(source, [...map.split('.'), name], isOutside(secret) ? 'secret' : undefined, example)
      return { ...setting, names: [name], subject: `${name} of ${key}` }
    }),
  )

  const own = Object.entries(file.services).flatMap(([each, ofEach]) => [each, nameInCluster(file.name, each, ofEach)])
  const uses = entriesAt({ uses: { ...manifest.uses, ...keys.uses } }, 'uses').map(([name, value]) => {
    const target = String(value)
    // The cluster decides who may call a service's methods. A removed service has an error of its own.
    const isHarmless = isMethodsTarget(target) || [...own, ...file.removed].includes(parseUse(target).service)
    const setting = keySetting(source, ['uses', name], isHarmless ? undefined : 'use', 'SERVICE:PORT')
    return Object.hasOwn(keys.uses ?? {}, name) ? setting : inFolder(source, setting, 'manifest.json')
  })

  const grants = listOf(keys.grant).flatMap((text) => text.split(','))
  const folders = grants.some(reachesPrivateFiles) ? [keySetting(source, ['grant'], 'folder', '[PERMISSIONS]')] : []
  return [...secrets, ...uses, ...folders, ...backupSettings(source, isOutside)]
}

function reachesPrivateFiles(grant: string): boolean {
  const [permission, path = ''] = grant.trim().split('=')
  const isPrivate =
    isCredentialName(basename(path)) || /secret|private|credential/i.test(basename(dirname(path)) + basename(path))
  return permission === 'write' || (permission === 'read' && isPrivate)
}

function backupSettings(source: Source, isOutside: (secret: unknown) => boolean): Setting[] {
  const { file, environment, keys } = source
  if (keys.backup === false) return []

  const { to, credentials } = keys.backup?.to === undefined ? { ...file.backup, ...keys.backup } : keys.backup
  const settingOf = (name: 'to' | 'credentials', danger: Danger | undefined, example: string): Setting => {
    const setting = { ...keySetting(source, ['backup', name], danger, example), names: ['backup'] }
    if (at(keys, ['backup', name]) !== undefined)
      return { ...setting, override: setting.override.replace(/, or remove .*/, ', or "backup: false"') }

    return {
      ...setting,
      subject: `"backup.${name}"`,
      danger: file.inherits(['backup', name]) ? danger : undefined,
      place: () => file.placeOf(['backup', name]),
      override: `Write "backup: { ${name}: ${example} }" under environments.${environment}, or "backup: null"`,
    }
  }

  if (to === undefined) return []
  // The cluster keeps the backups of every project on its nodes anyway.
  const destination = settingOf('to', to.startsWith('node:') ? undefined : 'backup', 'DESTINATION')
  return isOutside(credentials) ? [destination, settingOf('credentials', 'secret', 'SECRET')] : [destination]
}
