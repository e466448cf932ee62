/* Lists what a preview or an environment gets from a Compose project, and applies the inheritance rule to that. */
import { existsSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import type { ChosenBackups } from '../../backups/contract/service-backups.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { CliContext } from '../../client/context.ts'
import { PREVIEW_ENVIRONMENT } from '../../pushes/contract/previews.ts'
import { withoutNulls } from '../compose/compose-build.ts'
import { SHARED } from '../compose/compose-extensions.ts'
import { type ComposeProject, type ComposeService, placeInFiles } from '../compose/compose-file.ts'
import { accessInMount, accessInText, committedEnvFiles, copiedEnvFiles, variablesIn } from './carried-files.ts'
import type { ComposeOrigins } from './compose-origins.ts'
import { outsideDatabasesIn } from './framework-settings.ts'
import { type Danger, dangerOf, inheritanceProblems, type Setting } from './inheritance-rule.ts'
import {
  type ProductionAccess,
  accessInCommand,
  accessInValue,
  type KnownHosts,
  isLoopback,
} from './production-access.ts'

const DATABASE_IMAGE =
  /(^|\/)(postgres\w*|postgis|pgvector|timescaledb|mysql|mariadb|mongo\w*|redis|valkey|rabbitmq|minio)[:@-]/

export interface ComposeVariant {
  /** `preview`, or the name of an environment. */
  environment: string
  /** The Compose files, as the user named them. */
  files: readonly [string, ...string[]]
  project: ComposeProject
  origins: ComposeOrigins
  /** By environment. */
  shared: ReadonlyMap<string, readonly string[]>
  /** By service. */
  backups: ReadonlyMap<string, ChosenBackups | false>
}

/** One service of the variant. */
interface Source extends ComposeVariant {
  cli: CliContext
  folder: string
  hosts: KnownHosts
  /** The passwords that open nothing outside the project's own containers. */
  privatePasswords: ReadonlySet<string>
  key: string
  service: ComposeService
}

/** @returns a line for each reason to refuse the variant */
export async function composeInheritanceProblems(cli: CliContext, variant: ComposeVariant): Promise<string[]> {
  const { environment, files, project, origins, shared } = variant
  const folder = dirname(resolve(cli.workingDirectory, files[0]))
  const privatePasswords = privatePasswordsOf(project, origins)

  const settings: Setting[] = []
  for (const [key, service] of Object.entries(project.services)) {
    const hosts = { isOwn: ownHostsOf(project, service), ofProduction: origins.productionHosts }
    const source = { ...variant, cli, folder, hosts, privatePasswords, key, service }
    settings.push(
      ...variableSettings(source),
      ...commandSettings(source),
      ...(await fileSettings(source)),
      ...(await loadedVariables(source)),
      ...(await frameworkSettings(source)),
      ...backupSettings(source),
    )
  }

  return inheritanceProblems(settings, {
    variant: environment === PREVIEW_ENVIRONMENT ? 'a preview' : environment,
    names: shared.get(environment) ?? [],
    place: `${placeInFiles(cli, files, [SHARED, environment])}: ${SHARED}`,
    lineFor: (names) =>
      `write "${SHARED}: { ${environment}: [${names.join(', ')}] }" at the top of ${basename(files[0])}`,
  })
}

/** A container reaches the project's services by their names. Its loopback and its sockets are its own, unless it has the node's network. */
function ownHostsOf({ services }: ComposeProject, { network_mode: mode }: ComposeService): KnownHosts['isOwn'] {
  const names = Object.entries(services).flatMap(([key, { container_name: name, hostname, networks, links }]) => [
    key,
    name,
    hostname,
    ...Object.values(networks).flatMap((network) => [...(network?.aliases ?? []), network?.ipv4_address]),
    ...(links ?? []).map((link) => link.replace(/.*:/, '')),
  ])
  return (host) => names.includes(host) || (mode !== 'host' && isLoopback(host))
}

/** Compose files usually give their database a fixed password. No variant can reach production's database with it, unless a port is published. */
function privatePasswordsOf({ services }: ComposeProject, origins: ComposeOrigins): Set<string> {
  const isPrivate = ({ image = '', ports, network_mode: mode }: ComposeService): boolean =>
    DATABASE_IMAGE.test(`${image}:`) &&
    mode !== 'host' &&
    ports.every(({ host_ip: address = '' }) => isLoopback(address))
  const hosts = { isOwn: () => true, ofProduction: [] }

  const found = Object.values(services)
    .filter(isPrivate)
    .flatMap(({ environment, command }) => [
      ...Object.entries(withoutNulls(environment)).flatMap(([name, value]) => accessInValue(name, value, hosts)),
      ...accessInCommand((command ?? []).join(' '), hosts),
    ])
  return new Set(found.map(({ part }) => part).filter((password) => origins.isLiteral(password)))
}

function inheritedDanger(
  { origins, privatePasswords }: Source,
  found: readonly ProductionAccess[],
): Danger | undefined {
  const isPrivate = ({ kind, part }: ProductionAccess): boolean => kind === 'credential' && privatePasswords.has(part)
  return dangerOf(found.filter((each) => !origins.isOwn(each) && !isPrivate(each)))
}

/** @param variable the name that the fix suggests for the variant's own value */
function settingOf(source: Source, path: readonly string[], variable: string): Omit<Setting, 'danger'> {
  const { cli, environment, files, key } = source
  const give = cli.pushVariables
    ? `run "p2p secrets set ${cli.pushVariables.prefix}/${variable}"`
    : `set ${variable} in the shell that deploys ${environment === PREVIEW_ENVIRONMENT ? 'the preview' : environment}`
  const placeOf = (length: number): string => {
    const place = placeInFiles(cli, files, ['services', key, ...path.slice(0, length)])
    return place.startsWith('services.') && length > 0 ? placeOf(length - 1) : place
  }
  return {
    names: [[key, ...path].join('.')],
    subject: `"${path.join('.')}" of ${key}`,
    place: () => placeOf(path.length),
    override: `Write the value as \${${variable}} in the file, and ${give}`,
  }
}

function fileSetting(
  source: Source,
  path: readonly string[],
  absolute: string,
  variable: string,
): Omit<Setting, 'danger'> {
  const file = relative(source.folder, absolute)
  const setting = settingOf(source, path, variable)
  return {
    ...setting,
    names: [file, `./${file}`],
    subject: `the file ${file} in "${path.join('.')}" of ${source.key}`,
    override: setting.override.replace(`the value as \${${variable}}`, () => `its path as \${${variable}:-./${file}}`),
  }
}

function variableSettings(source: Source): Setting[] {
  const { cli, folder, origins, hosts, key, service } = source
  const variables = withoutNulls(service.environment)
  // A push fills `.env` with the variant's own variables, so only the committed defaults are inherited from it.
  const isFilled = (absolute: string): boolean => cli.pushVariables !== undefined && absolute === join(folder, '.env')
  // Compose expands variables and escapes in an env file, so the value that it prints may differ from the file's.
  const isFrom = (name: string, written: string): boolean => {
    const value = variables[name]
    if (value === undefined || origins.isOwn({ text: value, part: '' })) return false
    return value === written || !origins.isLiteral(value)
  }

  // The output of Compose does not say which services still have an env file once the files have been merged.
  const envFiles = origins.envFiles.filter(
    ({ absolute, isOwn, variables: ofFile }) =>
      !isOwn &&
      !isFilled(absolute) &&
      Object.keys(ofFile).every((name) => Object.hasOwn(service.environment, name)) &&
      Object.entries(ofFile).some(([name, value]) => isFrom(name, value)),
  )
  const ofFiles = origins.envFiles.map((file): Setting => {
    const danger = envFiles.includes(file) ? 'envFile' : undefined
    return { ...fileSetting(source, ['env_file'], file.absolute, 'ENV_FILE'), danger }
  })

  const dangerIn = (name: string, value: string): Danger | undefined =>
    origins.isOwn({ text: value, part: '' }) ? undefined : inheritedDanger(source, accessInValue(name, value, hosts))
  const settingsOf = (path: readonly string[], values: Readonly<Record<string, string>>): Setting[] =>
    Object.entries(values).map(([name, value]) => {
      // The env file is refused or shared as a whole.
      const isOfFile = values === variables && envFiles.some((file) => file.variables[name] === value)
      const danger = isOfFile ? undefined : dangerIn(name, value)
      return { ...settingOf(source, [...path, name], name), names: [name], subject: `${name} of ${key}`, danger }
    })
  return [
    ...ofFiles,
    ...settingsOf(['environment'], variables),
    ...settingsOf(['build', 'args'], withoutNulls(service.build?.args ?? {})),
  ]
}

function commandSettings(source: Source): Setting[] {
  const { command, entrypoint, healthcheck } = source.service
  return Object.entries({ command, entrypoint, healthcheck: healthcheck?.test }).flatMap(([name, words]) => {
    if (!words) return []

    const found = accessInCommand(words.join(' '), source.hosts)
    return { ...settingOf(source, [name], 'NAME'), danger: inheritedDanger(source, found) }
  })
}

/** Lists the service's secrets, configs and mounted files. */
async function fileSettings(source: Source): Promise<Setting[]> {
  const { cli, folder, project, origins, hosts, service } = source
  const settings: Setting[] = []
  const addFile = (key: string, absolute: string, found: readonly ProductionAccess[]): void => {
    const danger = origins.isOwnFile(absolute) ? undefined : inheritedDanger(source, found)
    settings.push({ ...fileSetting(source, [key], absolute, 'FILE'), danger })
  }

  for (const { source: name } of [...service.secrets, ...(service.build?.secrets ?? [])]) {
    const { file, content = '', environment: variable = 'NAME' } = project.secrets[name] ?? {}
    const found: ProductionAccess[] = [{ kind: 'credential', text: file ?? content, part: '' }]
    if (file !== undefined) addFile('secrets', file, found)
    else if (content !== '') {
      const setting = settingOf(source, ['secrets'], variable)
      const override = setting.override.replace(/^.*, and (.)/, (_match, first: string) => first.toUpperCase())
      const subject = `the secret ${name} of ${source.key}`
      settings.push({ ...setting, names: [name], subject, override, danger: inheritedDanger(source, found) })
    }
  }

  for (const { source: name } of service.configs) {
    const { file, content = '' } = project.configs[name] ?? {}
    if (file !== undefined) addFile('configs', file, await accessInMount(cli, file, hosts))
    else {
      const danger = inheritedDanger(source, accessInText(name, content, hosts))
      settings.push({ ...settingOf(source, ['configs', name], 'NAME'), danger })
    }
  }

  // A path outside the folder is on the node, and needs a grant.
  for (const { type, source: path } of service.volumes)
    if (type === 'bind' && path !== undefined && isWithin(path, folder))
      addFile('volumes', path, await accessInMount(cli, path, hosts))
  return settings
}

/** Lists the variables in the env files that the service's Dockerfile copies into its image. */
async function loadedVariables(source: Source): Promise<Setting[]> {
  const { cli, folder, origins, hosts, key, service } = source
  const { context, dockerfile = 'Dockerfile' } = service.build ?? {}
  if (context === undefined || !existsSync(context)) return []

  const others = origins.envFiles.flatMap(({ absolute, isOwn }) => (isOwn ? [] : absolute))
  const copied = await copiedEnvFiles(cli, context, resolve(context, dockerfile), others)
  // A node builds the image of a push, and gets no other env file.
  const committed = cli.pushVariables && (await committedEnvFiles(context))

  const settings: Setting[] = []
  for (const file of copied.filter((name) => committed?.includes(name) ?? true)) {
    const shown = relative(folder, join(context, file))
    for (const [name, value] of Object.entries(await variablesIn(cli, join(context, file)))) {
      // A committed default does no harm if the service has its own value. Any other file would put production's into the image.
      const isReplaced = committed !== undefined && Object.hasOwn(service.environment, name)
      settings.push({
        names: [shown, `./${shown}`, name],
        subject: `the file ${shown} in the image of ${key}`,
        danger: isReplaced ? undefined : inheritedDanger(source, accessInValue(name, value, hosts)),
        place: () => relative(cli.workingDirectory, resolve(context, dockerfile)),
        override: `Add the line "${file}" to .dockerignore, and pass its variables with "environment"`,
      })
    }
  }
  return settings
}

async function frameworkSettings({ cli, folder, hosts, key, service }: Source): Promise<Setting[]> {
  const context = service.build?.context
  if (context === undefined) return []

  const found = await outsideDatabasesIn(cli, context, withoutNulls(service.environment), hosts)
  return found.map(({ file, name, isLoaded, override }) => {
    const shown = relative(folder, join(context, file))
    const danger = isLoaded ? 'database' : undefined
    return {
      names: [shown, `./${shown}`],
      subject: `"${name}" in the image of ${key}`,
      danger,
      place: () => shown,
      override,
    }
  })
}

/** A preview has no backups. */
function backupSettings(source: Source): Setting[] {
  const { environment, backups, origins, key } = source
  const backup = backups.get(key)
  if (!backup || backup.to === undefined) return []

  const { to } = backup
  const isHarmless =
    environment === PREVIEW_ENVIRONMENT || to.startsWith('node:') || origins.isOwn({ text: to, part: '' })
  const setting = settingOf(source, ['x-p2p-backup', 'to'], 'BACKUP_TO')
  return [{ ...setting, names: ['backup'], danger: isHarmless ? undefined : 'backup' }]
}
