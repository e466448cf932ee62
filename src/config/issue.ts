import { ConfigError } from '../base/errors.ts'

/** Where a setting came from: a file with line and column, or the name of a flag or environment variable. */
export interface SettingOrigin {
  /** The file name as given, or a name such as `--port` or `P2P_REDIS_URL`. */
  source: string
  /** Starts at 1. 0 if the source has no lines. */
  line: number
  column: number
}

/** An error in a configuration. */
export interface ConfigIssue {
  place: SettingOrigin
  /** The YAML key, or undefined for a syntax error. */
  key: string | undefined
  /** The error and its fix, without a trailing full stop. */
  message: string
  isUnknownKey: boolean
}

/** Maximum number of issues shown at once. */
const ISSUES_SHOWN_MAX = 50

/** Combines all issues into one error, one line per issue in file order: `config/worker.yaml:3:7: message`. */
export function configError(issues: readonly ConfigIssue[]): ConfigError {
  const code = issues.every((issue) => issue.isUnknownKey) ? 'P2P_CONFIG_UNKNOWN_KEY' : 'P2P_CONFIG_INVALID'
  const shown = issues
    .toSorted((a, b) => a.place.line - b.place.line || a.place.column - b.place.column)
    .slice(0, ISSUES_SHOWN_MAX)
  const lines = shown.map(({ place, message }) => `${showPlace(place)}: ${message}`)
  if (issues.length > shown.length) lines.push(`and ${issues.length - shown.length} more`)
  return new ConfigError(code, lines.join('\n'), {
    issues: shown.map(({ place, key, message }) => ({ place: showPlace(place), key, message })),
  })
}

export function showPlace({ source, line, column }: SettingOrigin): string {
  return line === 0 ? source : `${source}:${line}:${column}`
}
