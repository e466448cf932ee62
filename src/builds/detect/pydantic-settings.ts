/* Lists the variables from which Pydantic fills an app's settings. */

const CLASS = /^class (\w+)\(([\w.]+)[^)\n]*\):.*\n((?:[ \t].*(?:\n|$)|\n)*)/gm
const FIELD = /^ {4}(?!model_config|_)(\w+): *(?!ClassVar)([A-Za-z].*(?:(?<=[([])\n.*)?)/gm
const DEFAULT = /= *(?:\w+\(\s*(?:default=)?)?(?:["'](.*?)["']|(\[\s*.*))/
const DEPTH_MAX = 3
const FIELDS_MAX = 512

interface SettingsField {
  name: string
  /** Its default, if that is a string or a list. */
  fallback: string | undefined
}

interface Model {
  base: string
  body: string
}

/** A field whose type is another model has no variable of its own if `env_nested_delimiter` gives one to each part. */
export function pydanticFields(source: string): SettingsField[] {
  const models = new Map<string, Model>()
  for (const [, name = '', base = '', body = ''] of source.matchAll(CLASS)) models.set(name, { base, body })

  const delimiter = /env_nested_delimiter["']? *[=:] *["'](\w+)/.exec(source)?.[1]
  const nested = new Set<Model>()

  function* fieldsOf({ body }: Model, prefix: string, depth: number): Generator<SettingsField> {
    for (const [, field = '', type = ''] of body.matchAll(FIELD)) {
      const name = (prefix + field).toUpperCase()
      const part = models.get(/^(?:Optional\[)?(\w+)/.exec(type)?.[1] ?? '')

      if (part && /Model$|Settings$/.test(part.base) && delimiter !== undefined && depth < DEPTH_MAX) {
        // Settings that are created by a default read their own variables.
        if (!type.includes('=')) nested.add(part)
        yield* fieldsOf(part, name + delimiter, depth + 1)
      } else yield { name, fallback: DEFAULT.exec(type)?.slice(1).join('') }
    }
  }

  // A class comes after its parts, so these are known to be nested by their turn.
  const groups = [...models.values()].toReversed().map((model) => {
    if (!model.base.endsWith('Settings') || nested.has(model)) return []

    const prefix = prefixOf(model) ?? prefixOf(models.get(model.base)) ?? ''
    return [...fieldsOf(model, prefix, 0).take(FIELDS_MAX)]
  })
  return groups.toReversed().flat()
}

function prefixOf(model: Model | undefined): string | undefined {
  return /env_prefix["']? *[=:] *["'](\w*)/.exec(model?.body ?? '')?.[1]
}
