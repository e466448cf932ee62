/* Finds Python code that creates tables, but that a server never runs. */
import type { CodeFile } from './app-code.ts'

/** A function with a decorator of Click, Typer or Flask's CLI. The groups are its indentation and its two names. */
const COMMAND =
  /^([ \t]*)@[\w.]+\.command\((?:(?:name=)?["']([\w-]+)["'])?.*\n(?:.*\n){0,20}?\1(?:async )?def (\w+).*\n(?:\1[ \t].*(?:\n|$)|\n)*/gm
const MAIN_BLOCK = /^if __name__ *== *["']__main__["']:.*\n(?:[ \t].*(?:\n|$)|\n)*/m
/** The lines that are safe to run at every deploy. Any other call might drop or duplicate data. */
const HARMLESS_LINE = /^\s*(@app\.cli\.command\(.*|def \w+\(\).*|""".*"""|db\.create_all\(\)|(click\.echo|print)\(.*|)$/

/** Returns an app's code without the commands of its CLI, and without the main blocks that `startup` does not run. */
export function codeOfServer(code: readonly CodeFile[], startup: string): CodeFile[] {
  return code.map(([path, source]) => {
    if (!path.endsWith('.py')) return [path, source]

    const withoutCommands = source.replaceAll(COMMAND, '')
    if (startup.includes(path)) return [path, withoutCommands]

    return [path, withoutCommands.replace(MAIN_BLOCK, '').replace(setupFunction(source)?.body ?? '', '')]
  })
}

/** Finds how to create the tables of a Flask app that has no migrations, and whose server does not create them. */
export function flaskTableSetup(code: readonly CodeFile[]): { command: string } | { advice: string } | undefined {
  const commands = code
    .flatMap(([, source]) => [...source.matchAll(COMMAND)])
    .filter(([body]) => /^\s*@(app\.cli|click)\./.test(body))
    .map(([body, , name, functionName = '']) => ({ body, name: name ?? functionName.replaceAll('_', '-') }))
    .filter(({ body, name }) => /^(init|create|setup)/.test(name) && /create_all|init_db/.test(body))

  const repeatable = commands.find(({ body }) => body.split('\n').every((line) => HARMLESS_LINE.test(line)))
  if (repeatable) return { command: `python3 -m flask ${repeatable.name}` }

  const script = code.map(mainBlockSetup).find(Boolean)
  if (script !== undefined) return { command: `python3 -c '${script}'` }

  const first = commands.find(({ body }) => !body.includes('drop')) ?? commands[0]
  return first && { advice: `After the first deploy, run "flask ${first.name}" once with p2p exec` }
}

/** Returns the Python statements that create the tables as a module's main block would. */
function mainBlockSetup([path, source]: CodeFile): string | undefined {
  const module = /^(\w+)\.py$/.exec(path)?.[1]
  const block = MAIN_BLOCK.exec(source)?.[0] ?? ''
  // Names that the block itself defines cannot be imported.
  if (module === undefined || !block.includes('app.run(') || /\bapp *=|\bimport\b/.test(block)) return undefined

  const inContext = (name: string, call: string): string =>
    `from ${module} import app, ${name}; app.app_context().push(); ${call}()`
  if (block.includes(' db.create_all(')) return inContext('db', 'db.create_all')

  // The app's author runs this function at every start, so it can be repeated unless it resets the data.
  const setup = setupFunction(source)
  const mayReset = /drop|delete from|\.delete\(|remove|unlink|truncate|reset|clear/i.test(setup?.body ?? '')
  return setup && !mayReset ? inContext(setup.name, setup.name) : undefined
}

/** Finds a function that creates tables, and that only the main block calls. */
function setupFunction(source: string): { name: string; body: string } | undefined {
  const block = MAIN_BLOCK.exec(source)?.[0] ?? ''

  for (const [body, name = ''] of source.matchAll(/^def (\w+)\(\).*\n(?:[ \t].*\n|\n)*/gm)) {
    if (!block.includes(` ${name}()`) || !/create_all|CREATE TABLE IF NOT EXISTS/.test(body)) continue
    if (!source.replace(body, '').replace(block, '').includes(name)) return { name, body }
  }
  return undefined
}
