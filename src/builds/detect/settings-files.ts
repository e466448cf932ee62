import { parse } from 'smol-toml'
import { tryOr } from '../../base/try-or.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { text } from './project.ts'

/**
 * Reads a value from a JSON or TOML file of another tool.
 * @param path keys, separated by dots
 * @returns undefined if it is missing, or if the file is invalid, which that tool reports
 */
export function settingOf(folder: string, file: string, path: string): unknown {
  const source = text(folder, file)
  const all = file.endsWith('.json') ? tryParseJson(source) : tryOr<unknown>(() => parse(source), undefined)
  return path.split('.').reduce((value, key) => (value as Record<string, unknown> | undefined)?.[key], all)
}
