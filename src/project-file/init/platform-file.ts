import { z } from 'zod'
import { messageOf, usageError } from '../../base/errors.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import type { Draft, Proposal } from './proposal.ts'

/** Each parser returns numbers as they are written, because a variable's 3.10 is not 3.1. */
export const SCALAR = z.union([z.string(), z.boolean().transform(String)])
export const INTEGER = z
  .string()
  .regex(/^\d[\d_]*(\.0+)?$/, 'must be a whole number')
  .transform((text) => Number(text.replaceAll('_', '')))

/**
 * Reads the file of another platform, and names its settings that the schema lacks.
 * @returns undefined if there is none
 * @throws {CliError} if it is invalid
 */
export function readPlatformFile<T>(
  proposal: Proposal,
  file: string,
  parse: (text: string) => unknown,
  schema: z.ZodType<T>,
): T | undefined {
  const text = sourceText(proposal.folder, file)
  if (text.trim() === '') return undefined
  try {
    const written = parse(text)
    const known = schema.parse(written)
    const unused = [...new Set(unusedKeys(written, known, []))]
    proposal.summary.add(`Took over ${file}${unused.length > 0 ? `, except for ${unused.join(', ')}` : ''}`)
    return known
  } catch (error) {
    const [issue] = error instanceof z.ZodError ? error.issues : []
    // A parser's further lines quote the file, which may hold credentials.
    const cause = issue ? `${issue.path.join('.')}: ${issue.message}` : messageOf(error).replace(/:?\n.*/s, '')
    throw usageError(`Cannot read ${file}: ${cause}. Correct or rename it; nothing was written`)
  }
}

function unusedKeys(written: unknown, known: unknown, path: readonly string[]): string[] {
  if (known === undefined) return [path.join('.')]
  if (typeof written !== 'object' || written === null) return []
  return Object.entries(written).flatMap(([key, value]) =>
    unusedKeys(value, (known as Record<string, unknown>)[key], Array.isArray(written) ? path : [...path, key]),
  )
}

/** Gives a program a volume in place of a disk at an absolute path, which only a container can have. */
export function replaceDisk({ warnings }: Proposal, { key, keys }: Draft, volume: string, path: string): void {
  keys.volumes = [...(keys.volumes ?? []), volume]
  const { env = {} } = keys
  for (const [name, value] of Object.entries(env))
    env[name] = String(value).replace(new RegExp(`(?<=^|[:/])${RegExp.escape(path)}(?=/|$)`), `{volume:${volume}}`)
  warnings.add(
    `${key} finds its disk at {volume:${volume}} instead of ${path}. Check that the app takes that path from a variable`,
  )
}
