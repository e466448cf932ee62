import { z } from 'zod'
import type { DatabaseKind } from '../../base/services/databases.ts'
import { describeJsonError } from '../../base/json/json-text.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { INTEGER, readPlatformFile, SCALAR } from './platform-file.ts'
import { addVariables, type Proposal } from './proposal.ts'
import { serverOf } from '../../databases/engines/engines.ts'

const VARIABLE = z.looseObject({ value: SCALAR, generator: z.string(), required: z.boolean() }).partial()
const APP = z
  .object({
    env: z.record(z.string(), z.union([SCALAR, VARIABLE])),
    addons: z.array(
      z.union([
        z.string(),
        z.object({
          plan: z.string(),
          as: z.string().optional(),
          options: z.object({ version: z.coerce.string().optional() }).optional(),
        }),
      ]),
    ),
    formation: z.union([z.record(z.string(), z.object({ quantity: INTEGER.optional() })), z.array(z.object({}))]),
    buildpacks: z.array(z.object({ url: z.string().optional() })),
    scripts: z.object({ postdeploy: z.unknown().optional() }),
    cron: z.array(z.object({ command: z.string(), schedule: z.string() })),
  })
  .partial()

const ADDONS = new Map<string, [kind: DatabaseKind, attachment: string]>([
  ['heroku-postgresql', ['postgres', 'DATABASE']],
  ['heroku-redis', ['redis', 'REDIS']],
  ['rediscloud', ['redis', 'REDISCLOUD']],
  ['redistogo', ['redis', 'REDISTOGO']],
  ['jawsdb', ['mysql', 'JAWSDB']],
  ['jawsdb-maria', ['mariadb', 'JAWSDB_MARIA']],
  ['cleardb', ['mysql', 'CLEARDB_DATABASE']],
])

function parseAsWritten(text: string): unknown {
  const problem = describeJsonError(text)
  if (problem !== undefined) throw new Error(`app.json:${problem}`)
  return JSON.parse(text, (_key, value: unknown, context?: { source?: string }) =>
    typeof value === 'number' ? context?.source : value,
  )
}

/** Expo and others use the same file name. */
export function hasHerokuFile(folder: string): boolean {
  const text = sourceText(folder, 'app.json')
  return /"(env|addons|formation|scripts|buildpacks|cron)"\s*:/.test(text) && !/"(expo|apps)"\s*:/.test(text)
}

/** Applies the app.json of Heroku or Dokku to the folder's services. */
export function applyHerokuFile(proposal: Proposal): void {
  const { drafts, guesses, warnings } = proposal
  const {
    env = {},
    addons = [],
    formation = {},
    scripts,
    cron = [],
    buildpacks = [],
  } = readPlatformFile(proposal, 'app.json', parseAsWritten, APP) ?? {}
  const [first] = drafts
  for (const { command, schedule } of cron)
    proposal.add(
      'job',
      { path: '.', build: structuredClone(first?.keys.build), command, cron: schedule, grant: ['net'] },
      { dockerfile: first?.dockerfile },
    )
  for (const addon of addons) {
    const { plan, as, options } = typeof addon === 'string' ? { plan: addon } : addon
    const [kind, attachment] = ADDONS.get(plan.replace(/:.*/, '')) ?? []
    if (kind === undefined) {
      warnings.add(
        `the add-on ${plan} of app.json has no counterpart. Replace it${plan.startsWith('scheduler') ? ' with a service that has "cron"' : ''}`,
      )
      continue
    }
    const key = proposal.addDatabase(serverOf(kind).holds === 'tables' ? 'db' : kind, kind, options?.version)
    for (const draft of drafts) addVariables(draft, { [`${as ?? attachment}_URL`]: `{url:${key}}` })
  }
  for (const draft of drafts) {
    for (const [name, written] of Object.entries(env)) {
      const { value, generator, required } = typeof written === 'object' ? written : { value: written }
      if (generator === 'secret') proposal.generate(draft, name)
      else if ((value ?? '') === '' && required === false) guesses.add(`The optional variable ${name} is not set`)
      else proposal.importVariable(draft, name, value === '' && typeof written === 'object' ? undefined : value)
    }
    const quantity = Array.isArray(formation) ? undefined : formation[draft.key]?.quantity
    if (quantity === 0)
      warnings.add(`app.json runs no instance of ${draft.key}. Remove that service if you do not need it`)
    else draft.keys.count = quantity
  }
  for (const { url = '' } of buildpacks)
    if (!/\b(nodejs|python|ruby|php|go|java|jvm|gradle|metrics)(\.git)?(#.*)?$/.test(url))
      warnings.add(
        `the buildpack ${url.replace(/.*\//, '')} of app.json does not run. Add what it installs to "build.packages", or remove its programs from the commands`,
      )
  if (scripts?.postdeploy)
    warnings.add(
      'the "postdeploy" script of app.json does not run. If "release" does not cover it, run it once with p2p exec',
    )
}
