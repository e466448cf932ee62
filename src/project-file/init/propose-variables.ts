/* Sets the variables whose values the cluster knows or can generate. It copies no value from an example file. */
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import type { AppVariables } from '../../builds/detect/app-variables.ts'
import { addVariables, type Draft, isSet, type Proposal } from './proposal.ts'

/** Keys with which an app signs its own sessions and tokens, so that any random value works. */
const OWN_KEY =
  /^(APP_|SERVER_|(APP|AUTH|JWT|SECURITY)__)?((SESSION|COOKIE|CSRF|AUTH|NEXTAUTH|BETTER_AUTH|PAYLOAD|APP|CRON|PREVIEW|(ADMIN_|AUTH_)?(JWT|REFRESH|FORGOT|CONFIRM_EMAIL)|JWT_(ACCESS|REFRESH)|((JWT_)?(ACCESS|REFRESH)_)?TOKEN)_SECRET(_KEY)?|((FLASK|DJANGO)_)?SECRET(_KEY)?|(JWT|SESSION)_(SIGNING_)?KEY|NUXT_SESSION_PASSWORD|(API_TOKEN|TRANSFER_TOKEN|SECURITY_PASSWORD)_SALT)$/
/** These are the app's own if the code has a default, which a key that another party has issued cannot have. */
const KEY_WITH_DEFAULT =
  /(JWT|SESSION|COOKIE|CSRF|TOKEN)_*(BASE64_)?(SECRET(_?KEY)?|(SIGNING|HASH)_?KEY)$|JWT_KEY$|^(APP_)?SIGNING_(KEY|SECRET)$/
const OTHER_PARTY = /SUPABASE|CLERK|AUTH0|TWITTER|HASURA|ONLYOFFICE|MUX_|OAUTH/
/** Java's libraries often decode a key as Base64, and then insist on 512 bits. */
const JAVA_KEY_LENGTH = 128

const PUBLIC_PREFIX = /^(VITE|REACT_APP|((NEXT|NUXT)_)?PUBLIC)_(?!URL$|HOST$)/
/** Variables for the URL at which visitors reach the app. */
const OWN_URL = /^((APP|APPLICATION|SITE)_(BASE_?|PUBLIC_)?URL|(NEXTAUTH|BETTER_AUTH|CANONICAL)_URL|(APP_)?ORIGIN)$/
/** These may mean another server, unless they point at the developer's machine. */
const LIKELY_OWN_URL =
  /^((BASE|SERVER|PUBLIC|ROOT|AUTH|HOST|EXTERNAL|WEBSITE)_URL|URL|PUBLIC_HOST|(APP_|BACKEND_)?DOMAIN|(CSRF_)?TRUSTED_ORIGINS)$|(CALLBACK|REDIRECT)_UR[LI]$/
const OWN_HOSTNAME = /^((APP|SITE)_)?DOMAIN(_NAME)?$|^(\w+__|APP_|DJANGO_)?(ALLOWED|TRUSTED)_HOSTS$/
export const LOCAL_URL = /\b(localhost|127\.0\.0\.1|0\.0\.0\.0|\w+\.(test|local))\b/
const EXAMPLE_HOST = /\byour[\w-]*\.|\bexample\.(com|org)\b/

const MODE = /^(APP_ENV|ENV|ENVIRONMENT|FLASK_ENV|FLASK_CONFIG|GO_ENV)$/

/**
 * Generates the app's keys, tells it its address, and selects production.
 * @param host the placeholder of the hostname at which visitors reach it
 */
export function proposeVariables(proposal: Proposal, draft: Draft, app: AppFacts, host?: string): void {
  generateKeys(proposal, draft, app)
  if (host !== undefined) addAddresses(proposal, draft, app, host)

  for (const name of app.variables.read) {
    const value = productionValue(name, app)
    if (value !== undefined) addVariables(draft, { [name]: value })
  }
}

function generateKeys(proposal: Proposal, draft: Draft, { framework, variables, runtimes }: AppFacts): void {
  if (framework?.key) {
    const { variable, length } = framework.key
    // Another platform's file does not know the length.
    if (typeof draft.keys.secrets?.[variable] === 'object') draft.keys.secrets[variable] = { generate: true, length }
    // A generated key would override the one in the credentials.
    if (!isSet(draft, 'RAILS_MASTER_KEY')) proposal.generate(draft, variable, length)
  }

  const length = runtimes.includes('java') ? JAVA_KEY_LENGTH : undefined
  for (const name of variables.read) {
    const hasPublicDefault = KEY_WITH_DEFAULT.test(name) && !OTHER_PARTY.test(name) && variables.defaults.get(name)
    if (OWN_KEY.test(name) || hasPublicDefault) proposal.generate(draft, name, length)
  }
}

function addAddresses({ guesses }: Proposal, draft: Draft, { framework, variables }: AppFacts, host: string): void {
  const addresses: Record<string, string> = {}
  for (const name of variables.read) {
    // To a frontend, a name such as SERVER_URL means its API.
    if (draft.buildsSite && !name.endsWith('SITE_URL')) continue
    if (draft.frontend !== undefined && name.endsWith('SERVER_URL')) continue

    const address = ownAddress(name, variables, host)
    if (address !== undefined) addresses[name] = address
  }
  Object.assign(addresses, framework?.atHost?.(host))

  const names = Object.keys(addresses).filter((name) => !isSet(draft, name))
  addVariables(draft, addresses)
  if (names.length > 0) guesses.add(`The app gets its own address as ${names.join(', ')}. ${host} follows "hosts"`)
}

/** Returns the app's address in the form that a variable's example or default has, if the variable is meant for it. */
function ownAddress(variable: string, { examples, defaults }: AppVariables, host: string): string | undefined {
  const name = variable.replace(PUBLIC_PREFIX, '')
  const sample = examples.get(variable) || defaults.get(variable) || ''
  const isStandIn = LOCAL_URL.test(sample) || EXAMPLE_HOST.test(sample)
  const inForm = (address: string): string => (sample.startsWith('[') ? JSON.stringify([address]) : address)

  if (OWN_HOSTNAME.test(name) && !sample.includes('://')) return isStandIn ? inForm(host) : undefined

  const path = /^https?:\/\/[^/]+(\/[\w./-]*)$/.exec(sample)?.[1] ?? ''
  const url = inForm(`https://${host}${path}`)
  if (OWN_URL.test(name)) return url

  // A path such as /v1 marks another server's API.
  const hasOwnPath = path.length <= 1 || /CALLBACK|REDIRECT/.test(name)
  return LIKELY_OWN_URL.test(name) && isStandIn && /https?:/.test(sample) && hasOwnPath ? url : undefined
}

function productionValue(name: string, { framework, variables }: AppFacts): string | undefined {
  const example = variables.examples.get(name)
  if (name === 'AUTH_TRUST_HOST' && example !== undefined) return 'true'

  const isForDevelopment = MODE.test(name) && ['development', 'local'].includes(example ?? '')
  return isForDevelopment && !framework?.optional?.test(name) ? 'production' : undefined
}
