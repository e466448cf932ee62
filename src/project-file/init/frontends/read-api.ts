/* Searches a server's source, in any language, for what a frontend on the same or another origin needs to know. */
import type { CodeFile } from '../../../builds/detect/app-code.ts'
import { appVariables } from '../../../builds/detect/app-variables.ts'
import { has, matches } from '../../../builds/detect/project.ts'
import { LOCAL_ORIGIN, writtenValues } from './read-frontend.ts'

export interface OriginVariable {
  name: string
  isJsonList: boolean
}

export interface ApiFacts {
  /** The numbers in its code and examples that may be its port in development. */
  ports: string[]
  /** Whether it has routes below `/api`. */
  hasApiPrefix: boolean
  /** That prefix, with its version if it has one. */
  apiBase: string
  /** Paths that browsers open without a call in the frontend's code, such as those of uploads. */
  linkedPaths: string[]
  /** The variables that tell it the address of its frontend. */
  originVariables: OriginVariable[]
  /** Whether its CORS settings accept every origin, or one from those variables. */
  acceptsOtherOrigin: boolean
  /** The file that mounts a frontend's built files in a way that fails if they are missing. */
  mountsFrontendIn: string | undefined
}

const ORIGIN_NAME =
  /(^|_)(CORS(_ALLOW(ED)?)?(_ORIGINS?(_WHITELIST)?|_WHITELIST|_URLS?)|(ALLOW(ED)?|TRUSTED)_ORIGINS?|(FRONT(_?END)?)(_BASE)?_(UR[LI]S?|ORIGINS?|HOST))$|^(PUBLIC_|APP_)?((CLIENT|WEB|WEB_?APP|UI)(_BASE)?_(UR[LI]|ORIGIN)|ORIGINS?)$/
const OPEN_CORS =
  /\b(cors|enableCors|cors\.Default|cors\.AllowAll)\(\)|\bCORS\(app\)|origins?["']? *[=:(] *\[?(["']\*["']|true)/i
const API_PREFIX =
  /["'`]((GET|POST) )?(\/api["'`/]|\^?api\/)|Prefix\(["']api\b|(context|root)-path *[=:] *\/api\b|namespace :api\b/
const FILE_MOUNT = /\.(?:use|mount)\(\s*["'](\/[\w-]+)[\w/-]*["'],\s*[\w.()']{0,24}[sS]tatic/g
/** Starlette checks the folder when the app starts. An indented call is probably conditional. */
const REQUIRED_MOUNT = /^\w+\.mount\(.*StaticFiles\((?!.*check_dir).*\b(dist|build)\b/m
const LINKED_PATH = /["'`](\/(?:uploads|media|oauth2))["'`/]/g

/** @param root the project's folder, whose files of variables may be shared */
export function readApi(folder: string, root: string, code: readonly CodeFile[]): ApiFacts {
  const source = code.map(([, each]) => each).join('\n')
  const written = writtenValues([folder, root])
  const { read } = appVariables({ folder, root: folder, hasCommittedEnv: false }, code)

  const originVariables = [...read]
    .filter((name) => ORIGIN_NAME.test(name))
    .map((name) => ({ name, isJsonList: takesJsonList(name, source, written.get(name) ?? []) }))
  const isForCors = ({ name }: OriginVariable): boolean =>
    /CORS|ORIGIN/.test(name) || new RegExp(`origin[^;]{0,120}${name}`, 'i').test(source)

  // Django's admin is in nearly every project, and needs its static files.
  const ofDjango = has(folder, 'manage.py') ? ['/admin', '/static', '/media'] : []
  const ownPort = writtenValues([folder]).get('PORT') ?? []

  return {
    ports: [...ownPort, ...matches(source, /(?:port|listen|run|addr)[^\n/]{0,40}?\b(\d{4,5})\b/gi)],
    hasApiPrefix: API_PREFIX.test(source) || has(folder, 'routes/api.php'),
    apiBase: `/api${/["'`]\/?api(\/v\d+)/.exec(source)?.[1] ?? ''}`,
    linkedPaths: [...matches(source, FILE_MOUNT), ...matches(source, LINKED_PATH), ...ofDjango],
    originVariables,
    acceptsOtherOrigin: OPEN_CORS.test(source) || originVariables.some(isForCors),
    mountsFrontendIn: code.find(([, each]) => REQUIRED_MOUNT.test(each))?.[0],
  }
}

/** Pydantic parses a list as JSON, unless the app's example shows that it has a parser of its own. */
function takesJsonList(name: string, source: string, examples: readonly string[]): boolean {
  const example = examples.find((value) => value.startsWith('[') || LOCAL_ORIGIN.test(value))
  if (example !== undefined) return example.startsWith('[')

  return new RegExp(`^ +${name}: *(list|set)\\b`, 'im').test(source)
}
