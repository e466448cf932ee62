import { DATABASE_TITLES, type DatabaseKind } from '../../base/databases.ts'
import { databaseDrivers } from '../../bundles/index.ts'
import { serverOf } from '../../data/index.ts'
import { usualDatabaseKey } from './project/database-keys.ts'

/** What a first `p2p.yaml` says about databases. The lines are indented for the file. */
export interface ProposedDatabases {
  services: string[]
  guesses: string[]
  /** Returns the line that connects the app in a folder. */
  envOf(folder: string): string[]
}

/** Proposes a database for each driver. An app with drivers for several SQL databases supports any of them, so those lines are comments. */
export function proposeDatabases(folders: readonly string[], takenKeys: readonly string[]): ProposedDatabases {
  const drivers = new Map(folders.map((folder) => [folder, databaseDrivers(folder)]))
  const all = new Map([...drivers.values()].flatMap((found) => [...found]))
  const speaksSql = (store: DatabaseKind | 'sqlite'): boolean =>
    store === 'sqlite' || serverOf(store).holds === 'tables'
  const proposals = [
    {
      key: 'db',
      variable: 'DATABASE_URL',
      stores: [...all.keys()].filter(speaksSql),
    },
    {
      key: 'redis',
      variable: 'REDIS_URL',
      stores: [...all.keys()].filter((store) => !speaksSql(store)).slice(0, 1),
    },
  ].flatMap(({ key, variable, stores }) => {
    const kind = stores.find((store): store is DatabaseKind => store !== 'sqlite')
    if (kind === undefined) return []
    const names = stores.map((store) => all.get(store)).join(' and ')
    return { key: takenKeys.includes(key) ? `${key}-server` : key, variable, kind, names, isSure: stores.length === 1 }
  })
  return {
    services: proposals.map(
      ({ key, kind, isSure }) => `  ${isSure ? '' : '# '}${key}: { database: "${usualDatabaseKey(kind)}" }`,
    ),
    guesses: proposals.map(({ key, variable, kind, names, isSure }) =>
      isSure
        ? `${key} is a new ${DATABASE_TITLES[kind]} database, because the app depends on ${names}. The app gets its address as ${variable}`
        : `The app depends on ${names}. To give it a database, uncomment ${key}, and add ${variable}: "{url:${key}}" to its "env"`,
    ),
    envOf(folder) {
      const own = proposals.filter(({ kind, isSure }) => isSure && drivers.get(folder)?.has(kind))
      const pairs = own.map(({ key, variable }) => `${variable}: "{url:${key}}"`)
      return pairs.length > 0 ? [`    env: { ${pairs.join(', ')} }`] : []
    },
  }
}
