import { z } from 'zod'
import type { DatabaseKind } from '../../base/services/databases.ts'
import { describeJsonError } from '../../base/json/json-text.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { INTEGER, readPlatformFile, SCALAR } from './platform-file.ts'
import { addVariables, type Draft, type Proposal, untilSet } from './proposal.ts'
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

type HerokuApp = z.infer<typeof APP>
type Addon = NonNullable<HerokuApp['addons']>[number]

/** Matches the buildpacks for languages and metrics, which need no replacement. */
const UNNEEDED_BUILDPACK = /\b(nodejs|python|ruby|php|go|java|jvm|gradle|metrics)(\.git)?(#.*)?$/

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
  const app = readPlatformFile(proposal, 'app.json', parseAsWritten, APP) ?? {}

  // The jobs come first, so that they get the databases and variables too.
  addCronJobs(proposal, app)
  for (const addon of app.addons ?? []) replaceAddon(proposal, addon)

  for (const draft of proposal.drafts) {
    importVariables(proposal, draft, app)
    applyInstanceCount(proposal, draft, app)
  }

  warnAboutSkippedSteps(proposal, app)
}

/** Each job becomes a service that is built like the first one. */
function addCronJobs(proposal: Proposal, { cron = [] }: HerokuApp): void {
  const [first] = proposal.drafts
  for (const { command, schedule } of cron) {
    const keys = { path: '.', build: structuredClone(first?.keys.build), command, cron: schedule, grant: ['net'] }
    proposal.add('job', keys, { dockerfile: first?.dockerfile })
  }
}

/** Replaces a database add-on with a database whose URL every service gets. Any other add-on causes a warning. */
function replaceAddon(proposal: Proposal, addon: Addon): void {
  const { plan, as: customAttachment, options } = typeof addon === 'string' ? { plan: addon } : addon
  const addonName = plan.replace(/:.*/, '')
  const counterpart = ADDONS.get(addonName)
  if (!counterpart) {
    const hint = plan.startsWith('scheduler') ? ' with a service that has "cron"' : ''
    proposal.warnings.add(`the add-on ${plan} of app.json has no counterpart. Replace it${hint}`)
    return
  }

  const [kind, defaultAttachment] = counterpart
  const name = serverOf(kind).holds === 'tables' ? 'db' : kind
  const key = proposal.addDatabase(name, kind, options?.version)

  const variable = `${customAttachment ?? defaultAttachment}_URL`
  for (const draft of proposal.drafts) addVariables(draft, { [variable]: `{url:${key}}` })
}

function importVariables(proposal: Proposal, draft: Draft, { env = {} }: HerokuApp): void {
  for (const [name, variable] of Object.entries(env)) {
    if (typeof variable === 'string') {
      proposal.importVariable(draft, name, variable)
    } else if (variable.generator === 'secret') {
      proposal.generate(draft, name)
    } else if (variable.value) {
      proposal.importVariable(draft, name, variable.value)
    } else if (variable.required === false) {
      proposal.guesses.add(`The optional variable ${name} is not set`)
    } else {
      // A required variable without a value becomes a secret that the user has to set.
      proposal.importVariable(draft, name, undefined)
    }
  }
}

function applyInstanceCount(proposal: Proposal, draft: Draft, { formation = {} }: HerokuApp): void {
  const quantity = Array.isArray(formation) ? undefined : formation[draft.key]?.quantity
  if (quantity === 0)
    proposal.warn(
      `app.json runs no instance of ${draft.key}. Remove that service if you do not need it`,
      untilSet(draft, 'count'),
    )
  else draft.keys.count = quantity
}

/** Warns about the buildpacks and the script that ran on the previous platform, but do not run here. */
function warnAboutSkippedSteps({ warnings }: Proposal, { buildpacks = [], scripts }: HerokuApp): void {
  for (const { url = '' } of buildpacks) {
    if (UNNEEDED_BUILDPACK.test(url)) continue

    const name = url.replace(/.*\//, '')
    warnings.add(
      `the buildpack ${name} of app.json does not run. Add what it installs to "build.packages", or remove its programs from the commands`,
    )
  }

  if (scripts?.postdeploy)
    warnings.add(
      'the "postdeploy" script of app.json does not run. If "release" does not cover it, run it once with p2p exec',
    )
}
