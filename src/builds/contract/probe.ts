/* What a build asks a Django or Flask app, and what the app answers. See docs/adr/0077-asking-the-app.md. */
import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'

const TEXT = z.string().max(512)

/** How an app's server loads it. */
export const APP_ENTRY = z.strictObject({
  framework: z.enum(['Django', 'Flask']),
  target: describe(TEXT, 'The application as gunicorn names it, such as `shop.wsgi` or `app:create_app()`'),
  directory: describe(TEXT, "The server's working directory, relative to the service's folder"),
  imports: describe(z.array(TEXT).max(8).readonly(), 'Further folders with modules'),
  env: describe(z.record(TEXT, TEXT), 'The variables that the start command sets'),
})

export type AppEntry = z.infer<typeof APP_ENTRY>

export const PROBE_REQUEST = z.object({
  ...APP_ENTRY.shape,
  /** The service's variables, with stand-ins for secrets and addresses. The node expands the placeholders of folders. */
  env: z.record(z.string(), z.string()),
  /** The folders at which the running app finds volumes. */
  mounts: z.array(z.string()),
})

export type ProbeRequest = z.infer<typeof PROBE_REQUEST>

const DATABASE = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('memory') }),
  z.object({ kind: z.literal('sqlite'), path: TEXT }),
  z.object({ kind: z.literal('server'), host: TEXT }),
])

const UPLOAD_FOLDER = z.object({
  setting: TEXT,
  path: TEXT,
  /** The URL path under which the app links to the files. */
  url: TEXT.optional(),
  /** Whether the app has a view for that URL. Null if that is unknown. */
  isRouted: z.boolean().nullish(),
})

/** A path is relative to `folder`, or absolute, or starts with `~`, `{data}` or `{volume:NAME}`. */
const APP_SETTINGS = z.object({
  /** Where the app was built. */
  folder: TEXT,
  databases: z.array(DATABASE).max(8),
  uploads: z.array(UPLOAD_FOLDER).max(8),
  /** A `constant` is written in the app's source. A key is `unused` if it is missing, and nothing needs it. */
  key: z.enum(['set', 'missing', 'constant', 'unused']),
  isDebug: z.boolean(),
  /** The patterns of the hosts that it accepts. Null if it has no such list. */
  hosts: z.array(TEXT).max(64).nullable(),
  /** The variables by which it seems to choose among its settings. */
  selectors: z.array(TEXT).max(8),
})

export type AppSettings = z.infer<typeof APP_SETTINGS>

/** The app's own code can forge these, so they only ever cause warnings. `unknown` is the reason, as a clause. */
export const APP_ANSWERS = z.union([APP_SETTINGS, z.object({ unknown: TEXT })])

export type AppAnswers = z.infer<typeof APP_ANSWERS>

export interface StoredAnswers {
  answers: AppAnswers
  /** Identifies the variables on which they depend. */
  inputs: string
}
