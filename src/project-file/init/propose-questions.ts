/* Asks for the variables that an app seems to need and only the user knows, and lists the optional ones. */
import { join } from 'node:path'
import { cutText } from '../../base/text/cut-text.ts'
import { isPublicName, looksLikeSecret } from '../../base/text/variables.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { imageLayout } from '../../builds/detect/image-layout.ts'
import type { VariableQuestion } from '../../pushes/contract/setup.ts'
import { type Draft, isSet, PLACEHOLDER, type Proposal } from './proposal.ts'
import { LOCAL_URL } from './propose-variables.ts'

/** Addresses that browsers use, so that a default of localhost breaks the site. */
const FOR_BROWSERS = /^(VITE|REACT_APP|((NEXT|NUXT)_)?PUBLIC)_|CORS|ORIGIN|^(FRONTEND|CLIENT)_(URL|HOST)/
/** The system, the node or a runtime provides these, or they only tune a server. */
const PROVIDED =
  /^(PORT|HOST|HOSTNAME|HOME|PATH|PWD|TZ|CI|NODE_ENV|RACK_ENV|DEV|PROD|MODE|SSR|NEXT_RUNTIME|WEB_CONCURRENCY|DJANGO_SETTINGS_MODULE|P2P_.*|(.*_)?TEST(_.*)?)$/
const DATABASE_PART =
  /^(DB|DATABASE|POSTGRES|MYSQL)_(ROOT_)?(HOST(NAME)?|PORT|USER(NAME)?|PASS(WORD|WD)?|PWD|NAME|DB|DATABASE|URL)$/
/** Monitoring and switches stay off without a value, and production does not use the settings for development. */
const USUALLY_OPTIONAL =
  /^(DEV|LOCAL)_|SENTRY|ANALYTICS|POSTHOG|OTEL_|(^|_)(GA|GTM|DEBUG|ENABLED?|DISABLED?|PROXY)(_|$)/
/** A default of these lets anyone who can read the repository sign in or decrypt. */
const UNSAFE_WITH_DEFAULT = /(ADMIN|SUPERUSER)_(PASSWORD|PASS|TOKEN|API_KEY)$|ENCRYPTION_KEY$/
/** An answer is hidden in case of doubt, because a plain one may be committed. */
const LIKELY_SECRET =
  /(KEYS?|DSN|SALT|PWD|WEBHOOK_URL|CONNECTION_STRING|(DATABASE|DB|MONGO|REDIS|AMQP|SMTP)_UR[LI])$|SECRET/
/** Text that needs no quotes in any shell. */
const SIMPLE_VALUE = /^[\w./:@+-]{1,80}$/
/** An example of these names its author's account, or a server for development. */
const PERSONAL = /(^|_)(S?ID|HOST|USER(NAME)?|EMAIL|NUMBER|KEY|TOKEN|BUCKET|DIALECT|URL|DOMAIN)$/
const NAMES_CHARACTERS_MAX = 600

/** Asks for the required variables that a service still lacks. The others appear only in the file's comments. */
export function proposeQuestions(proposal: Proposal, draft: Draft, app: AppFacts): void {
  const folder = join(proposal.folder, draft.keys.path ?? '.')
  const ofImage = draft.dockerfile === undefined ? undefined : imageLayout(folder, draft.dockerfile).variables
  const optional: string[] = []

  for (const name of unsetVariables(draft, app)) {
    const why = whyNeeded(name, app)
    // A value with "$" comes from a build argument, which may be empty.
    const hasImageValue = /^[^$]+$/.test(ofImage?.get(name) ?? '')
    if (why === undefined || hasImageValue) {
      optional.push(name)
      continue
    }

    const example = app.variables.examples.get(name) ?? ''
    const isSecret = looksLikeSecret(name, example || 'value') || (LIKELY_SECRET.test(name) && !isPublicName(name))
    proposal.ask(draft, name, { why, isSecret, suggestion: suggestionFor(name, example) })
  }

  listOptional(proposal, draft, app, optional)
}

/** Drops the questions that a later step has answered. A secret that the file merely lists still has no value. */
export function openQuestions({ questions, drafts }: Proposal): VariableQuestion[] {
  return [...questions.values()].flatMap((question) => {
    const { variable, isListed } = question
    if (isListed) return question

    const lacking = drafts.filter((draft) => question.services.includes(draft.key) && !isSet(draft, variable))
    return lacking.length > 0 ? { ...question, services: lacking.map(({ key }) => key) } : []
  })
}

function suggestionFor(name: string, example: string): string | undefined {
  const isStandIn = PERSONAL.test(name) || LOCAL_URL.test(example) || PLACEHOLDER.test(example)
  return SIMPLE_VALUE.test(example) && !isStandIn ? example : undefined
}

function unsetVariables(draft: Draft, { framework, variables }: AppFacts): string[] {
  const isConnected = JSON.stringify(draft.keys.env ?? {}).includes('{url:db')

  return [...variables.read].filter((name) => {
    if (isSet(draft, name) || draft.oldAddresses?.includes(name) || PROVIDED.test(name)) return false
    if (variables.overrides.get(name)?.every((other) => isSet(draft, other))) return false
    if (variables.required.has(name)) return true

    return !(isConnected && DATABASE_PART.test(name)) && !name.startsWith('HTTP_') && !framework?.optional?.test(name)
  })
}

/** Returns a clause that follows "because", or undefined if the variable is optional. */
function whyNeeded(name: string, { variables }: AppFacts): string | undefined {
  const { required, expected, examples, exampleFile, defaults } = variables

  if (required.has(name)) return `${required.get(name)} seems to require it`
  if (FOR_BROWSERS.test(name) && LOCAL_URL.test(examples.get(name) ?? '') && defaults.get(name) !== '[]')
    return `${exampleFile} has an address for development, which visitors cannot use`
  if (UNSAFE_WITH_DEFAULT.test(name) && defaults.get(name))
    return 'the code seems to have a default, which anyone who can read it knows'
  if (expected.has(name) && !USUALLY_OPTIONAL.test(name))
    return `${exampleFile} lists it, and ${expected.get(name)} seems to have no default`
  return undefined
}

function listOptional({ checks }: Proposal, { key }: Draft, { variables }: AppFacts, names: readonly string[]): void {
  const { declared, guessed } = Object.groupBy(names, (name) => (variables.examples.has(name) ? 'declared' : 'guessed'))
  const list = (group: string[]): string => cutText(group.join(', '), NAMES_CHARACTERS_MAX)

  if (declared)
    checks.add(
      `Set those variables of ${variables.exampleFile ?? 'its packages'} that ${key} needs, with credentials under "secrets": ${list(declared)}`,
    )
  if (guessed) checks.add(`The code of ${key} may read these variables, perhaps with a prefix: ${list(guessed)}`)
}
