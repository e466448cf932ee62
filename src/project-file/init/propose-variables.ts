import { cutText } from '../../base/text/cut-text.ts'
import { looksLikeSecret } from '../../base/text/variables.ts'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import { addVariables, type Draft, isSet, type Proposal } from './proposal.ts'

/** Keys with which an app signs its own sessions and tokens, so that any random value works. */
const OWN_KEY =
  /^((SESSION|COOKIE|CSRF|AUTH|NEXTAUTH|BETTER_AUTH|PAYLOAD|APP|CRON|PREVIEW|(ADMIN_|AUTH_)?(JWT|REFRESH|FORGOT|CONFIRM_EMAIL)|JWT_(ACCESS|REFRESH)|((JWT_)?(ACCESS|REFRESH)_)?TOKEN)_SECRET(_KEY)?|((FLASK|DJANGO)_)?SECRET(_KEY)?|JWT_KEY|NUXT_SESSION_PASSWORD|(API_TOKEN|TRANSFER_TOKEN|SECURITY_PASSWORD)_SALT)$/
/** Variables for the URL at which visitors reach the app. */
const OWN_URL =
  /^(((NEXT|NUXT)_)?PUBLIC_)?((APP|SITE|BASE|SERVER|PUBLIC|ROOT|NEXTAUTH|AUTH|BETTER_AUTH|APP_BASE)_URL|URL|ORIGIN)$/
const LOCAL_URL = /\b(localhost|127\.0\.0\.1|0\.0\.0\.0|\w+\.(test|local))\b/
/** Addresses that browsers use, so that a default of localhost breaks the site. */
const FOR_BROWSERS = /^(VITE|REACT_APP|((NEXT|NUXT)_)?PUBLIC)_|CORS|ORIGIN|^(FRONTEND|CLIENT)_(URL|HOST)/
const MODE = /^(APP_ENV|ENV|ENVIRONMENT|FLASK_ENV|FLASK_CONFIG|GO_ENV)$/
/** The system, the node or a runtime provides these, or they only tune a server. */
const PROVIDED =
  /^(PORT|HOST|HOSTNAME|HOME|PATH|PWD|TZ|CI|NODE_ENV|RACK_ENV|DEV|PROD|MODE|SSR|NEXT_RUNTIME|WEB_CONCURRENCY|DJANGO_SETTINGS_MODULE|HTTP_.*|(.*_)?TEST(_.*)?)$/
const DATABASE_PART =
  /^(DB|DATABASE|POSTGRES|MYSQL)_(ROOT_)?(HOST(NAME)?|PORT|USER(NAME)?|PASS(WORD)?|NAME|DB|DATABASE)$/
const NAMES_CHARACTERS_MAX = 600

/** Generates the app's keys, tells it its URL, and selects production. It copies no value from an example file. */
export function proposeVariables(
  proposal: Proposal,
  draft: Draft,
  { framework, variables }: AppFacts,
  host?: string,
): void {
  const { read, required, examples } = variables
  if (framework?.key) {
    const { variable, length } = framework.key
    // Another platform's file does not know the length.
    if (typeof draft.keys.secrets?.[variable] === 'object') draft.keys.secrets[variable] = { generate: true, length }
    // A generated key would override the one in the credentials.
    if (!isSet(draft, 'RAILS_MASTER_KEY')) proposal.generate(draft, variable, length)
  }
  for (const name of read) if (OWN_KEY.test(name)) proposal.generate(draft, name)
  if (host !== undefined) {
    const urls = [...read].filter(
      (name) =>
        OWN_URL.test(name) &&
        /^https?:\/\/[\w.:-]+\/?$/.test(examples.get(name) ?? '') &&
        LOCAL_URL.test(examples.get(name) ?? ''),
    )
    const ofHost = {
      ...Object.fromEntries(urls.map((name) => [name, `https://${host}`])),
      ...framework?.atHost?.(host),
    }
    const names = Object.keys(ofHost).filter((name) => !isSet(draft, name))
    addVariables(draft, ofHost)
    if (names.length > 0 && proposal.domain === undefined && host.endsWith('.example'))
      proposal.warnings.add(`replace ${host} with your host in ${names.join(', ')} too`)
  }
  for (const [name, value] of examples) {
    if (isSet(draft, name) || PROVIDED.test(name)) continue
    if (required.has(name) && name.endsWith('DEBUG') && /^(true|false)$/i.test(value))
      addVariables(draft, { [name]: 'false' })
    else if (required.has(name) && name === 'LOG_LEVEL') addVariables(draft, { [name]: 'info' })
    else if (MODE.test(name) && /^(development|local)$/.test(value) && !framework?.optional?.test(name))
      addVariables(draft, { [name]: 'production' })
    else if (name === 'AUTH_TRUST_HOST') addVariables(draft, { [name]: 'true' })
  }
}

/** Names the variables that remain for the user. */
export function nameVariables(
  { checks, warnings, missingVariables }: Proposal,
  draft: Draft,
  { framework, variables }: AppFacts,
): void {
  const { read, required, examples, exampleFile } = variables
  const isConnected = JSON.stringify(draft.keys.env ?? {}).includes('{url:db')
  const unset = [...read].filter(
    (name) =>
      !isSet(draft, name) &&
      !draft.oldAddresses?.includes(name) &&
      !(isConnected && !required.has(name) && DATABASE_PART.test(name)) &&
      !PROVIDED.test(name) &&
      (required.has(name) || !framework?.optional?.test(name)),
  )
  const groups = Object.groupBy(unset, (name) => {
    if (required.has(name)) return 'required'
    if (FOR_BROWSERS.test(name) && LOCAL_URL.test(examples.get(name) ?? '')) return 'required'
    if (looksLikeSecret(name, 'value')) return 'credentials'
    if (LOCAL_URL.test(examples.get(name) ?? '') || /^(VITE|REACT_APP|NEXT_PUBLIC)_.*(URL|HOST|ENDPOINT)/.test(name))
      return 'addresses'
    return !framework?.optional || exampleFile === undefined || examples.has(name) ? 'others' : 'unlisted'
  })
  const list = (names: string[]): string => cutText(names.join(', '), NAMES_CHARACTERS_MAX)
  const forBuild =
    framework?.loadsInBuild && draft.keys.build ? '. If the build needs a secret, list it in "build.secrets" too' : ''
  for (const name of groups.required ?? []) missingVariables.add(name)
  const source =
    exampleFile && groups.required?.some((name) => examples.get(name)) ? `. See ${exampleFile} for examples` : ''
  if (groups.required)
    warnings.add(
      `${draft.key} has no default for these variables in production. Set them under "env" or "secrets": ${groups.required.join(', ')}${source}${forBuild}`,
    )
  if (groups.credentials)
    checks.add(
      `${draft.key} reads credentials. Add those that it needs to "secrets": ${list(groups.credentials)}${forBuild}`,
    )
  if (groups.addresses)
    checks.add(`${draft.key} reads addresses. Set those that it needs in production: ${list(groups.addresses)}`)
  if (groups.others)
    checks.add(
      `${exampleFile === undefined ? 'The code also has' : `The code and ${exampleFile} also have`} these variables. Set those that ${draft.key} needs: ${list(groups.others)}`,
    )
}
