/* Finds where a Python app without Django saves its data. For Flask, the build checks these guesses by asking the app. */
import { posix } from 'node:path'
import type { CodeFile } from './app-code.ts'
import { pathInApp, type PythonContext, valueAt } from './python-paths.ts'

const PLACES_MAX = 4
const MATCHES_PER_FILE_MAX = 32
/** Each of these ends where the expression with the path begins. */
const UPLOAD_SETTING =
  /\b(?:\w{0,40}(?:UPLOAD|MEDIA)\w{0,40}_(?:FOLDER|DIR|DIRECTORY|PATH|DEST|ROOT)|UPLOADS)(?:["']\]|: *\w+)? *= */gi
const DATABASE_SETTING =
  /\b\w{0,40}(?:DATABASE|DB|SQLITE)_?UR[LI](?:["']\]|: *\w+)? *= *|(?:create_(?:async_)?engine|sqlite3?\.connect|SqliteDatabase|\bSQL)\(\s*/gi
/** A class of settings that production does not use, with its body. */
const OTHER_SETTINGS = /^class (?:Dev|Test|Local)\w*.*\n(?:[ \t].*\n|\n)*/gm

/** Paths relative to the app's folder. */
export interface PythonData {
  sqliteFiles: string[]
  uploadFolders: string[]
  /** Flask's folder for files of the running app, if the code uses it. */
  instanceFolder: string | undefined
}

export function pythonData(code: readonly CodeFile[]): PythonData {
  const files = code.map(([path, source]): CodeFile => [path, forProduction(source)])
  const [appFile = ''] = files.find(([, source]) => /\bFlask\(/.test(source)) ?? []
  const instance = posix.join(packageParent(appFile, files), 'instance')
  const root = posix.dirname(appFile)
  const known = { instance_path: instance, root_path: root, static_folder: posix.join(root, 'static') }

  const settings = files.filter(([path]) => /(config|settings)\.py$/.test(path)).slice(0, PLACES_MAX)
  const valuesOf = (pattern: RegExp): string[] =>
    files.flatMap((file) => valuesIn({ files: [...settings, file], known }, file, pattern))

  // Flask-SQLAlchemy takes a relative path to be in the instance folder.
  const urlBase = files.some(([, source]) => source.includes('flask_sqlalchemy')) ? instance : '.'
  const sqliteFiles = distinctPaths(valuesOf(DATABASE_SETTING).map((value) => sqlitePath(value, urlBase)))
  const folders = distinctPaths(valuesOf(UPLOAD_SETTING)).filter((path) => posix.extname(path) === '')

  return {
    sqliteFiles,
    uploadFolders: folders.filter((path) => !folders.some((other) => path.startsWith(`${other}/`))),
    instanceFolder: files.some(([, source]) => source.includes('.instance_path')) ? instance : undefined,
  }
}

function forProduction(source: string): string {
  return /^class Prod/m.test(source) ? source.replaceAll(OTHER_SETTINGS, '') : source
}

/** Returns the folder from which a module, or its outermost package, is imported. */
function packageParent(file: string, files: readonly CodeFile[]): string {
  const folder = posix.dirname(file)
  const isPackage = folder !== '.' && files.some(([path]) => path === `${folder}/__init__.py`)
  return isPackage ? packageParent(folder, files) : folder
}

function valuesIn(context: PythonContext, file: CodeFile, pattern: RegExp): string[] {
  const matches = [...file[1].matchAll(pattern).take(MATCHES_PER_FILE_MAX)]
  return matches.flatMap((match) => valueAt(context, file, match.index + match[0].length) ?? [])
}

function sqlitePath(value: string, urlBase: string): string {
  const path = /^sqlite(?:\+\w+)?:\/\/\/([^?]+)/.exec(value)?.[1]
  if (path === undefined) return value
  return posix.isAbsolute(path) ? path : posix.join(urlBase, path)
}

function distinctPaths(values: readonly string[]): string[] {
  const paths = new Set(values.flatMap((value) => pathInApp(value) ?? []))
  return [...paths].slice(0, PLACES_MAX)
}
