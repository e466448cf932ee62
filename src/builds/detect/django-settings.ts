import { posix } from 'node:path'
import type { CodeFile } from './app-code.ts'
import { has, text } from './project.ts'
import { settingsModule } from './python-apps.ts'
import { pathInApp, type PythonContext, valueAt, valueOfName } from './python-paths.ts'

const SQLITE_NAME = /backends\.sqlite3["'][^{}]{0,200}?["']NAME["']: */

/** The text of a Django project's settings for production, and of their base. */
export class DjangoSettings {
  /** The project's package. */
  readonly project: string
  /** The module for production, if manage.py names another. */
  readonly production: string | undefined
  readonly source: string
  readonly #context: PythonContext

  /** @param root the subfolder with manage.py */
  constructor(folder: string, root: string) {
    const fileOf = (module: readonly string[]): string => `${posix.join(root, ...module)}.py`
    const named = settingsModule(posix.join(folder, root))?.split('.') ?? []
    const directory = has(folder, fileOf(named)) ? named.slice(0, -1) : named
    const other = ['production', 'prod'].find((name) => has(folder, fileOf([...directory, name])))

    // A package's __init__.py may choose the settings itself.
    const isChosen = directory === named && /import/.test(text(folder, fileOf([...named, '__init__'])))
    const used = other === undefined || isChosen ? named : [...directory, other]

    const bases = ['base', 'common', 'defaults', 'settings'].map((name) => [...directory, name])
    const paths = new Set([...bases, [...named, '__init__'], used].map(fileOf))
    const files = Array.from(paths, (path): CodeFile => [path, withoutComments(text(folder, path))])

    this.project = named[0] ?? ''
    this.production = used.join('.') === named.join('.') ? undefined : used.join('.')
    this.source = files.map(([, source]) => source).join('\n')
    this.#context = { files, known: { BASE_DIR: root } }
  }

  /** Returns the start of the last expression that a setting gets, or an empty string. */
  expressionOf(setting: string): string {
    const assignment = new RegExp(String.raw`^[ \t]*${setting}\b[^=\n]*= *(.*(?:(?<=[([])\n.*)?)`, 'gm')
    return [...this.source.matchAll(assignment)].at(-1)?.[1] ?? ''
  }

  /** Returns the variable of the environment that a setting is read from. */
  variableOf(setting: string): string | undefined {
    const appended = new RegExp(String.raw`\b${setting}\.append\((\w+)\)`).exec(this.source)?.[1]
    return (
      this.#assignedVariable(setting) ??
      (appended && this.#assignedVariable(appended)) ??
      new RegExp(String.raw`env[\w.]*[([]["'](\w*${setting})["']`).exec(this.source)?.[1]
    )
  }

  /** Returns the value of a setting that is a string or a path. */
  textOf(setting: string): string | undefined {
    return valueOfName(this.#context, setting)
  }

  /** Returns the path of its SQLite database in the app's folder. */
  sqliteFile(): string | undefined {
    for (const file of this.#context.files.toReversed()) {
      const match = SQLITE_NAME.exec(file[1])
      if (match) return pathInApp(valueAt(this.#context, file, match.index + match[0].length))
    }
    return undefined
  }

  #assignedVariable(name: string): string | undefined {
    const read = String.raw`^[ \t]*${name}\b[^=\n]*=.*?(?:env|config)[\w.]*[([]\s*["']([A-Z]\w*)`
    return new RegExp(read, 'mi').exec(this.source)?.[1]
  }
}

function withoutComments(source: string): string {
  return source.replaceAll(/^[ \t]*#.*| {2}# .*/gm, '')
}
