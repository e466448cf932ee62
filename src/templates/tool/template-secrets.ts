import { randomBytes } from 'node:crypto'

/** A cluster stores these in one transaction. */
const SECRETS_MAX = 64
/** With a project's name, this fits the name of a secret. */
const NAME_LENGTH_MAX = 60

/** Holds a template's generated secrets. During the conversion, a random marker stands for each, which the template cannot forge. */
export class TemplateSecrets {
  readonly values: Record<string, string> = {}
  /** The variables that the user has to set. */
  readonly inputs = new Set<string>()
  readonly #existing: Readonly<Record<string, string>>
  readonly #marker = randomBytes(12).toString('hex')
  readonly #pattern = new RegExp(`${this.#marker}(\\w+?)${this.#marker}`, 'g')

  constructor(existing: Readonly<Record<string, string>> = {}) {
    this.#existing = existing
  }

  /** @returns the secret's name. Its prefix keeps it apart from the variables of a shell, which Compose would prefer */
  store(hint: string, value: string): string {
    if (Object.keys(this.values).length >= SECRETS_MAX) throw new Error(`it has more than ${SECRETS_MAX} secrets`)
    const first = `GENERATED_${hint.toUpperCase().replace(/\W+/g, '_')}`.slice(0, NAME_LENGTH_MAX)
    let name = first
    for (let count = 2; name in this.values; count++) name = `${first}_${count}`
    this.values[name] = this.#existing[name] ?? value
    return name
  }

  /** @returns the secret's marker */
  add(hint: string, value: string): string {
    return this.#marker + this.store(hint, value) + this.#marker
  }

  /** @returns the marker of a value that only the user knows */
  input(name: string): string {
    this.inputs.add(`INPUT_${name}`)
    return `${this.#marker}INPUT_${name}${this.#marker}`
  }

  isIn(text: string): boolean {
    return text.includes(this.#marker)
  }

  withValues(text: string): string {
    return text.replace(this.#pattern, (_, name: string) => this.values[name] ?? '')
  }

  /** Escapes a text for a Compose file, in which each secret is a required variable. */
  forCompose(text: string): string {
    return text.replaceAll('$', () => '$$').replace(this.#pattern, (_, name: string) => `\${${name}:?}`)
  }
}
