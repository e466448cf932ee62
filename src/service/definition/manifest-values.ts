import { isAbsolute, normalize, sep } from 'node:path'
import { z } from 'zod'

/** Name of a port, secret or file. Must be usable in a placeholder. */
export const WORD = z
  .string()
  .regex(/^[A-Za-z_][A-Za-z0-9_.-]{0,62}$/, 'must be 1 to 63 letters, digits, "_", "-" or "."')
export const TEXT = z.string().max(32_768)
export const PATH = z.string().min(1).max(4_096)
/** A path inside the service's folder. */
export const INNER_PATH = PATH.refine(
  (path) => !isAbsolute(path) && !normalize(path).split(sep).includes('..'),
  "must be a path inside the service's folder",
)
export const ARGUMENTS = z
  .array(
    TEXT.refine(
      (arg) => !arg.includes('{secret:'),
      'secrets in arguments are visible to every user of the machine: use env instead',
    ),
  )
  .max(256)
export const VARIABLES = z.record(
  z.string().regex(/^[A-Za-z_][A-Za-z0-9_]*$/, 'must be a valid environment variable name'),
  TEXT,
)
