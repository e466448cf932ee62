import { stringsIn } from '../../base/json/nested-strings.ts'
import type { TemplateService } from './template-compose.ts'
import type { TemplateSecrets } from './template-secrets.ts'
import { newPassword } from './template-settings.ts'

const SECRET_NAME =
  /(PASSW(OR)?D|(^|_)(PASS|PWD)|SECRET|TOKEN|(SECRET|APP|API|MASTER|ENC|ENCRYPTION|ACCESS|CREDS)_?KEY(_BASE)?)$/i
const DATABASE_PASSWORD = /^(POSTGRES|MYSQL|MARIADB|MONGO_INITDB)(_ROOT)?_PASSWORD$/
const ADMIN_PASSWORD = /(ADMIN|SUPERUSER|INITIAL|BASIC_AUTH)_?PASS(WORD)?$/i
const SWITCH = /^(|true|false|yes|no|on|off|0|1|null|none)$/i

interface Place {
  key: string
  name: string
  environment: Record<string, string>
}

/**
 * Everybody can read a password that is written in a template. It is replaced if its users are evident: a database and a client of it, or an
 * admin account. Any other gets a warning, because an image may rely on it as its default.
 * @param texts the mounted files
 */
export function replaceFixedPasswords(
  services: Record<string, TemplateService>,
  texts: readonly string[],
  secrets: TemplateSecrets,
): { notes: string[]; warnings: string[] } {
  const places = Object.entries(services).flatMap(([key, { environment = {} }]) =>
    Object.keys(environment).map((name): Place => ({ key, name, environment })),
  )
  const valueAt = ({ environment, name }: Place): string => environment[name] ?? ''
  const fixed = places.filter(
    (place) => SECRET_NAME.test(place.name) && !SWITCH.test(valueAt(place)) && !secrets.isIn(valueAt(place)),
  )
  const elsewhere = [
    ...texts,
    ...places.map(valueAt).filter((value) => /(pass(word)?|pwd)\W*[=:] ?\S/i.test(value) && !value.includes('@')),
  ]
  for (const { command, entrypoint, healthcheck } of Object.values(services)) {
    const words = stringsIn([command, entrypoint, healthcheck])
    // Its arguments are names, which often equal the password.
    elsewhere.push(words.join(' ').replace(/pg_isready[^;&|\n]*/g, ''))
  }
  const notes: string[] = []
  const warnings: string[] = []
  for (const [value, named] of Map.groupBy(fixed, valueAt)) {
    const inUrls = places.filter((place) => valueAt(place).includes(`:${value}@`))
    const all = [...named, ...inUrls]
    const list = all.map(({ key, name }) => `${name} of ${key}`).join(', ')
    const isShared =
      named.some(({ name }) => DATABASE_PASSWORD.test(name)) && new Set(all.map(({ key }) => key)).size > 1
    const admin = named.find(({ name }) => ADMIN_PASSWORD.test(name))
    if ((!isShared && !admin) || elsewhere.some((text) => text.includes(value))) {
      warnings.push(
        `The template has a fixed password or key, which anyone can look up. Replace it before the first deploy: ${list}`,
      )
      continue
    }
    // The suffix satisfies rules about kinds of characters.
    const marker = secrets.add(admin?.name ?? 'DB_PASSWORD', `${newPassword(28)}-Aa1`)
    for (const { environment, name } of named) environment[name] = marker
    for (const place of inUrls) place.environment[place.name] = valueAt(place).replaceAll(`:${value}@`, `:${marker}@`)
    notes.push(`Replaced a fixed password with a generated one: ${list}`)
  }
  return { notes, warnings }
}
