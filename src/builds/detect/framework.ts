import type { DatabaseKind } from '../../base/services/databases.ts'

export type FrameworkVariables = Record<string, string>

/** A database that runs inside a Java app. */
export interface EmbeddedDatabase {
  /** Its JDBC URL. */
  url: string
  /** The variable that overrides the URL. */
  variable?: string
  /** The settings that the framework assumes only while the database is in memory. */
  implied?: FrameworkVariables
  /** A script that runs at each start, and expects an empty database. */
  unrepeatable?: string | undefined
}

export interface Framework {
  name: string
  scratch?: string[]
  /** Folders with users' files, by the name of their volume. */
  volumes?: Record<string, string>
  /** The variable of a random key without which it does not start. */
  key?: { variable: string; length?: number }
  /** Set if its build runs the app's code, which may insist on its keys. */
  loadsInBuild?: true
  /** The variables that select production. */
  env?: FrameworkVariables
  /** Returns the variables that tell it its hostname. */
  atHost?: (host: string) => FrameworkVariables
  /** Matches the variables that its generated files mention, and that few apps need. */
  optional?: RegExp
  buildEnv?: FrameworkVariables
  /** A step of the build that is not detected. */
  build?: string | undefined
  /** The variable from which it reads the URL of Redis, if its code need not. */
  redis?: string
  /** The database that its settings choose, in the words of a driver. */
  driver?: string | undefined
  /** Returns the variables for an SQL server whose URLs have this scheme. @param url returns the placeholder of its URL, or of a part such as `.host` */
  connect?: (scheme: string, url: (part?: string) => string, kind: DatabaseKind) => FrameworkVariables
  /** Returns the variables that put SQLite in the first of `volumes`. */
  sqlite?: (directory: string) => FrameworkVariables
  embedded?: EmbeddedDatabase | undefined
  migration?: string | undefined
  migratesAtStart?: boolean
  /** The command that runs background jobs. */
  worker?: string | undefined
  /** The command that starts periodic jobs. */
  scheduler?: string | undefined
  /** Set if its instances share their sessions, through the database or a cookie. */
  sharesSessions?: true
  /** Why a second instance would disagree with the first, as a clause. */
  singleReason?: string
  /** Why nothing can start it without a `command`, and the fix. */
  startProblem?: string | undefined
  /** Set if only other services should reach it. */
  isInternal?: boolean
  /** What only some apps need, as sentences without final full stops. */
  checks?: string[]
  /** What the user has to do before a deploy, as sentences without final full stops. */
  warnings?: string[]
}
