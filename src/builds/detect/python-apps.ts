import { join } from 'node:path'
import { type DetectedProgram, has, isRunnable, type KnownProgram, names, text } from './project.ts'

export function pythonApp(folder: string): DetectedProgram {
  const found = djangoSite(folder) ?? pythonModule(folder)
  return isRunnable(found) ? found : (appBelow(folder) ?? found)
}

export function settingsModule(folder: string): string | undefined {
  return /DJANGO_SETTINGS_MODULE['"](?:,|\]\s*=)\s*['"](\w+\.[\w.]+)/.exec(text(folder, 'manage.py'))?.[1]
}

/** Returns the folder with manage.py. It may be below that of the requirements. */
export function djangoRoot(folder: string): string | undefined {
  if (has(folder, 'manage.py')) return '.'
  const below = (hasAppBelow(folder) ? names(folder, '.') : []).filter(
    (name) => !NOT_AN_APP.test(name) && has(folder, `${name}/manage.py`),
  )
  return below.length === 1 ? below[0] : undefined
}

/** Whether the folder lists the packages of a Python app that may be in a subfolder, and starts nothing else. */
function hasAppBelow(folder: string): boolean {
  const isProject = ['requirements.txt', 'pyproject.toml', 'Pipfile'].some((file) => has(folder, file))
  const isOther = ['go.mod', 'Gemfile', 'composer.json', 'pom.xml', 'server.js'].some((file) => has(folder, file))
  return isProject && !isOther && !/"start(:prod)?"/.test(text(folder, 'package.json'))
}

function djangoSite(folder: string): KnownProgram | undefined {
  const settings = settingsModule(folder)
  if (settings === undefined) return undefined
  // wsgi.py is in one of the parent packages of the settings module. For example, `config.settings.production` implies `config.wsgi`.
  const packages = settings.split('.').map((_, index, parts) => parts.slice(0, index + 1))
  const project = packages.find((parts) => has(folder, `${parts.join('/')}/wsgi.py`)) ?? packages[0] ?? []
  const isAsgi = !has(folder, `${project.join('/')}/wsgi.py`) && has(folder, `${project.join('/')}/asgi.py`)
  return {
    name: 'a Django site',
    why: 'it has manage.py',
    exec: isAsgi ? uvicorn(`${project.join('.')}.asgi:application`) : gunicorn(`${project.join('.')}.wsgi`),
    hint: 'Unless DJANGO_OVERRIDE_ variables see to it, ALLOWED_HOSTS must include the hostname, and gunicorn serves no static files: use WhiteNoise, or deploy what collectstatic writes to STATIC_ROOT as a site at HOST/static',
  }
}

/** Detects a Django project in a subfolder, or a package in `src`. */
function appBelow(folder: string): DetectedProgram {
  const root = djangoRoot(folder) ?? 'src'
  const found = hasAppBelow(folder) ? (djangoSite(join(folder, root)) ?? pythonModule(join(folder, root))) : undefined
  const option = isRunnable(found) && { gunicorn: '--pythonpath', uvicorn: '--app-dir' }[found.exec.command]
  if (!option) return undefined
  return {
    ...found,
    why: `in ${root}, ${found.why}`,
    exec: { ...found.exec, args: [option, root, ...found.exec.args] },
  }
}

/** Returns the file that probably starts a program without a web framework. */
export function mainScript(folder: string): string | undefined {
  const scripts = names(folder, '.').filter(
    (name) => name.endsWith('.py') && name !== 'setup.py' && !NOT_AN_APP.test(name),
  )
  return scripts.length === 1 ? scripts[0] : ['main.py', 'app.py'].find((name) => scripts.includes(name))
}

/** Files that usually define an application, in search order. */
const USUAL_FILES = ['app.py', 'main.py', 'wsgi.py', 'asgi.py', 'application.py', 'server.py', 'streamlit_app.py']
const NOT_AN_APP = /^(tests?|docs?|examples?|scripts|migrations|venv|env|node_modules)$|^(test_|conftest)|[^\w.-]/
const INSTANCE = /^(\w+)[ \t]*(?::[^=\n]+)?=\s*(?:\w+\.)?(Flask|Bottle|FastAPI|Starlette|Quart|Litestar|FastHTML)\(/gm
const FACTORY = /^def (create_app|make_app)\(([^)]*)\)/m
/**
 * Matches a variable that refers to an application object created elsewhere. Examples are `app = create_app()`, Dash's `server = app.server`,
 * and `from shop import app`.
 */
const REFERENCE =
  /^(server)(?= = \w+\.server$)|^(app|application)\b[^=\n.[(]*=\s*[\w.]*(?:app|App|API|Dash)\w*\(|^from [\w.]+ import (app|application)$|^def (app|application)\(environ/m
const ASGI = /\b(fastapi|starlette|quart|litestar|fasthtml)\b/i

function pythonModule(folder: string): DetectedProgram {
  const top = names(folder, '.').filter((name) => !NOT_AN_APP.test(name))
  const nested = top.flatMap((name) => ['main.py', 'app.py', '__init__.py'].map((file) => `${name}/${file}`))
  // An app in a subfolder is a separate project unless the parent folder is a Python project.
  const isProject = top.some((name) => /\.py$|^(requirements\.txt|pyproject\.toml|Pipfile)$/.test(name))
  const isImportable = (path: string): boolean => isProject || has(folder, path.replace(/\/.*/, '/__init__.py'))
  const files = [...USUAL_FILES, ...top.filter((name) => name.endsWith('.py')), ...nested.filter(isImportable)]
  for (const file of new Set(files)) {
    const found = appIn(folder, file)
    if (found) return found
  }
  if (!has(folder, 'app.py')) return undefined
  const first =
    'app.py defines no recognised web application. Set "exec" in manifest.json, or add a Procfile with a "web:" line'
  return { name: 'a Python program', first }
}

function appIn(folder: string, file: string): KnownProgram | undefined {
  const source = text(folder, file)
  const module = file.replace(/(\/__init__)?\.py$/, '').replaceAll('/', '.')
  const servedApp = (target: string, isAsgi: boolean, framework?: string): KnownProgram => ({
    name: `a Python program${framework === undefined ? '' : ` using ${framework}`}`,
    why: `${file} defines ${target}`,
    exec: (isAsgi ? uvicorn : gunicorn)(`${module}:${target}`),
  })
  const instances = [...source.matchAll(INSTANCE)]
  const [, variable, framework = ''] = instances.find(([, name]) => name === 'app') ?? instances[0] ?? []
  if (variable !== undefined) return servedApp(variable, ASGI.test(framework), framework)
  const unpacked = /^(\w+) *,[\w, ()]+= *fast_app\(/m.exec(source)?.[1]
  if (unpacked !== undefined) return servedApp(unpacked, true, 'FastHTML')
  if (/^(import|from) streamlit\b/m.test(source)) {
    const args = ['run', file, '--server.address', '127.0.0.1', '--server.port', '{port}', '--server.headless', 'true']
    return { name: 'a Streamlit app', why: `${file} imports streamlit`, exec: { command: 'streamlit', args } }
  }
  if (/^(import|from) gradio\b/m.test(source) && source.includes('.launch(')) {
    const exec = { command: 'python3', args: [file], env: { GRADIO_SERVER_PORT: '{port}' } }
    return { name: 'a Gradio app', why: `${file} imports gradio`, exec }
  }
  // These frameworks need their own servers.
  if (/^(import|from) (aiohttp\b.*\bweb|tornado|sanic)\b/m.test(source)) return undefined
  const [, factory, parameters = ''] = FACTORY.exec(source) ?? []
  const needsArguments = parameters.split(',').some((parameter) => /^\s*\w[^=]*$/.test(parameter))
  const references = [...source.matchAll(new RegExp(REFERENCE, 'gm'))].map((match) => match.slice(1).join(''))
  const reference = references.find((name) => name === 'server') ?? references[0]
  const target = reference ?? (factory === undefined || needsArguments ? undefined : `${factory}()`)
  if (target === undefined) return undefined
  const imported = /^from ([\w.]+) import .*\b(create_app|make_app|app|application)\b/m
    .exec(source)?.[1]
    ?.replaceAll('.', '/')
  const origin = imported === undefined ? '' : text(folder, `${imported}.py`) + text(folder, `${imported}/__init__.py`)
  const evidence = [source, origin, text(folder, 'requirements.txt') + text(folder, 'pyproject.toml')]
  const named = evidence.map(
    (each) => /\b(flask|bottle|dash|falcon|django|fastapi|starlette|quart|litestar)\b/i.exec(each)?.[1],
  )
  const library = named.find((each) => each !== undefined)
  // Without a web framework, `app` could equally be a desktop or command-line application.
  if (library === undefined && file !== 'app.py' && !/^[aw]sgi\.py$/.test(file)) return undefined
  return servedApp(target, file === 'asgi.py' || ASGI.test(library ?? ''))
}

function gunicorn(target: string): KnownProgram['exec'] {
  return { command: 'gunicorn', args: ['--bind', '127.0.0.1:{port}', target] }
}

function uvicorn(target: string): KnownProgram['exec'] {
  const app = target.endsWith('()') ? ['--factory', target.slice(0, -2)] : [target]
  return { command: 'uvicorn', args: ['--host', '127.0.0.1', '--port', '{port}', ...app] }
}
