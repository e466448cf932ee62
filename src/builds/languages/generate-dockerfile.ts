import { siblingNotes } from '../tool/source-files.ts'
import { nextApp, nodeApp, shellStartScript } from '../detect/node-apps.ts'
import { expandScript, procfileOf } from '../detect/procfile.ts'
import { has, parseCommand } from '../detect/project.ts'
import { type Language, runtimesOf } from '../detect/runtime-pins.ts'
import { type GeneratedContext, generatedContext } from './generated-context.ts'
import { go } from './go.ts'
import { java } from './java.ts'
import { php } from './php.ts'
import { python } from './python.ts'
import { ruby } from './ruby.ts'
import { fixedPort, inContainer, startLine } from './start-line.ts'
import { APP_PORT, type Template, TemplateApp, type TemplateSettings } from './template.ts'
import { firstNames } from '../../base/text/first-names.ts'

interface GeneratedDockerfile {
  text: string
  /** Its guesses, as sentences without final full stops. */
  notes: string[]
  port: number
  /** The service's folder in the image. */
  directory: string
  context: GeneratedContext
}

const NAMES_SHOWN_MAX = 8

const TEMPLATES: Record<Language, Template> = { python, ruby, php, go, java }
/** The programs that show which language a command is for. */
const PROGRAMS: Partial<Record<Language, RegExp>> = {
  python: /\b(python3?|gunicorn|uvicorn|celery)\b/,
  ruby: /\b(ruby|bundle|rails|puma)\b/,
  php: /\bphp\b/,
  java: /\bjava\b/,
}

/**
 * Returns the language whose image a folder needs. There is none for Node.js, for a site's generator, which starts nothing, or if it is ambiguous.
 * @param command the service's own start command
 */
export function languageOf(folder: string, command = procfileOf(folder).get('web')): Language | undefined {
  const line = command && expandScript(folder, command)
  const isNode =
    line === undefined
      ? (nextApp(folder) ?? nodeApp(folder) ?? shellStartScript(folder))
      : /(^|\s)(node|bun|next) /.test(line)
  const all = runtimesOf(folder).filter((runtime) => runtime !== 'node')
  const named = all.filter((language) => PROGRAMS[language]?.test(line ?? ''))
  if (named.length === 0 && isNode && has(folder, 'package.json')) return undefined
  const startable = all.filter((language) => (line ?? startLine(folder, language)) !== undefined)
  return [named, startable].find(({ length }) => length === 1)?.[0]
}

/**
 * Writes the Dockerfile of an app. See docs/adr/0059-generated-dockerfiles.md.
 * @param folder a real path
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID
 */
export async function generateDockerfile(
  folder: string,
  language: Language,
  settings: TemplateSettings,
): Promise<GeneratedDockerfile> {
  const context = await generatedContext(folder)
  const app = new TemplateApp(context, settings)
  const start = settings.start === undefined ? startLine(folder, language) : inContainer(settings.start)
  const port = fixedPort(start ?? '') ?? APP_PORT
  const downloads = app.downloadSettings(language === 'java')
  const stages = TEMPLATES[language](app).flatMap((line) => (line.startsWith('FROM ') ? [line, ...downloads] : line))
  const lines = [...stages, '', `ENV PORT=${port}`, `EXPOSE ${port}`]
  if (settings.start === undefined && start !== undefined) {
    lines.push(`CMD ${JSON.stringify(['/bin/bash', '-c', withExec(start)])}`)
    app.notes.push(`Start command: "${start}" (override with "command" in p2p.yaml)`)
  }
  return {
    text: `${lines.join('\n')}\n`,
    notes: [...app.notes, ...contextNotes(context)],
    port,
    directory: app.directory,
    context,
  }
}

function contextNotes(context: GeneratedContext): string[] {
  const { withheld } = context
  if (withheld.length === 0) return siblingNotes(context)

  const names = firstNames(withheld, NAMES_SHOWN_MAX)
  return [
    ...siblingNotes(context),
    `The build does not get ${names}, which .dockerignore lists and which may be private`,
  ]
}

/** Lets the last program of a command replace the shell, which would not pass on the signal to stop. */
export function withExec(line: string): string {
  const [, before = '', last = ''] = /^((?:[^"'`(\\]|"[^"\\]*"|'[^']*')*(?:&&|;)\s*)?(.*)$/s.exec(line) ?? []
  const { command } = parseCommand(last.replaceAll(/\$\w+|\$\{[^}]*\}/g, 'value'))
  if (/^(fi|done|esac|wait|\}|)$/.test(command) || /^(\w+=\S* )*exec |\n/.test(last)) return line
  return `${before}exec ${/^\w+=/.test(last) ? 'env ' : ''}${last}`
}
