/* Finds outside databases in the files that frameworks load in production. A deployed variant runs in production mode, so it loads them too. */
import { join } from 'node:path'
import { recordOf } from '../../base/json/parse-json.ts'
import type { CliContext } from '../../client/context.ts'
import { parseSettings, SETTING_LINE, textOf } from './carried-files.ts'
import { accessInSettings, isLoopback, type KnownHosts, type ProductionAccess } from './production-access.ts'

interface Framework {
  files: readonly string[]
  /** The variables that choose which settings are loaded. */
  modes: readonly string[]
  /** Selects the settings that apply in production. */
  select?: (settings: unknown) => unknown
  /** Returns the variable that takes precedence over a setting, if there is one. */
  variableFor(path: readonly string[]): string | undefined
}

export interface FrameworkDatabase {
  /** Relative to the app's folder. */
  file: string
  /** The setting, such as `spring.datasource.url`. */
  name: string
  /** False if the service's variables replace the setting, or choose another mode. */
  isLoaded: boolean
  /** How a variant gets a database of its own, as a sentence without the full stop. */
  override: string
}

const YAML = ['yaml', 'yml']
const FRAMEWORKS: readonly Framework[] = [
  {
    files: ['json', ...YAML].map((extension) => `config/production.${extension}`),
    modes: ['NODE_CONFIG_ENV', 'NODE_ENV'],
    variableFor: () => undefined,
  },
  {
    files: ['config/database.yml'],
    modes: ['RAILS_ENV'],
    select: (settings) => ({ database: recordOf(settings)['production'] }),
    variableFor: railsVariable,
  },
  {
    files: ['src/main/resources', 'config'].flatMap((folder) =>
      ['properties', ...YAML].flatMap((extension) =>
        ['prod', 'production'].map((profile) => `${folder}/application-${profile}.${extension}`),
      ),
    ),
    modes: ['SPRING_PROFILES_ACTIVE', 'QUARKUS_PROFILE'],
    variableFor: (path) => path.join('_').replaceAll('-', '').replaceAll('.', '_').toUpperCase(),
  },
  {
    files: ['appsettings.Production.json'],
    modes: ['DOTNET_ENVIRONMENT', 'ASPNETCORE_ENVIRONMENT'],
    variableFor: (path) => path.join('__'),
  },
]

/** @param variables those that the service is started with */
export async function outsideDatabasesIn(
  cli: CliContext,
  folder: string,
  variables: Readonly<Record<string, unknown>>,
  hosts: KnownHosts,
): Promise<FrameworkDatabase[]> {
  const given = new Set(Object.keys(variables).map((name) => name.toUpperCase()))
  const databases: FrameworkDatabase[] = []
  for (const framework of FRAMEWORKS) {
    const mode = framework.modes.map((name) => variables[name]).find((value) => typeof value === 'string')
    const isProductionMode = mode === undefined || /prod/i.test(mode)

    for (const file of framework.files) {
      const settings = settingsIn(file, (await textOf(cli, join(folder, file))) ?? '')
      for (const { path, found } of accessInSettings(framework.select?.(settings) ?? settings, hosts)) {
        if (!found.some(isOutsideDatabase)) continue

        const variable = framework.variableFor(path)
        databases.push({
          file,
          name: path.join('.'),
          isLoaded: isProductionMode && !given.has(variable?.toUpperCase() ?? ''),
          override: `Take the address out of that file, and pass it in ${variable ?? 'a variable'}`,
        })
      }
    }
  }
  return databases
}

/** Generators write `localhost`, or a name such as `db`, and leave it to a variable to replace that. Only a full name or an address counts. */
function isOutsideDatabase({ kind, part }: ProductionAccess): boolean {
  return kind === 'database' && part.includes('.') && !isLoopback(part)
}

/** Rails merges `DATABASE_URL` into the primary database, and `CACHE_DATABASE_URL` into the one named `cache`, unless that has a `url`. */
function railsVariable([, ...path]: readonly string[]): string | undefined {
  if (path.at(-1) === 'url') return undefined

  const [name = ''] = path
  return path.length === 1 || name === 'primary' ? 'DATABASE_URL' : `${name.toUpperCase()}_DATABASE_URL`
}

function settingsIn(file: string, text: string): unknown {
  if (file.endsWith('.properties')) {
    const lines = text.split('\n').map((line) => SETTING_LINE.exec(line.trimEnd()))
    return Object.fromEntries(lines.flatMap((line) => (line ? [[line[1], line[2]?.replaceAll('\\:', ':')]] : [])))
  }

  // Rails runs the Ruby code in the file first, and .NET allows comments in JSON.
  const data = text.replaceAll(/^\s*(<%[^=].*%>|\/\/.*)$/gm, '').replaceAll(/<%=.*?%>/g, '$${ruby}')
  return parseSettings(data) ?? {}
}
