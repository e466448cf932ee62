/* Tells the servers of a Go or Java repository from its libraries and frontends. */
import { join } from 'node:path'
import { embeddedFrontends } from '../generators/frontends.ts'
import { isJavaProgram, javaBuildFile, javaPrograms, javaSiblings } from '../workspaces/java-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { dependencyNames } from './dependencies.ts'
import { goCode, isGoProgram } from './go-code.ts'
import { filesBelow, has, names, text } from './project.ts'

const WEB_LIBRARY =
  /-(web|webmvc|webflux|jersey|server|gateway|rest|resteasy|graphql)\b|javalin|jetty|undertow|vaadin|dropwizard|spark-core/

/** Lists the subfolders that get a service in place of the folder itself. */
export function compiledServers(folder: string): string[] {
  if (['Procfile', 'manifest.json', 'go.mod'].some((file) => has(folder, file))) return []

  const programs = javaPrograms(folder)
  if (programs.length > 1) {
    const servers = programs.filter(servesHttp)
    return (servers.length > 0 ? servers : programs).map((path) => pathFrom(folder, path))
  }

  // The folder may be the frontend that a server in a subfolder embeds.
  if (!has(folder, 'package.json') || javaBuildFile(folder) !== '') return []
  return names(folder, '.').filter((name) => embeddedFrontends(join(folder, name)).includes(folder))
}

/** Removes the subfolders that are only ever built as a part of a server. */
export function withoutBuiltIn(folder: string, parts: readonly string[]): string[] {
  const all = [folder, ...parts.map((path) => join(folder, path))]
  const frontends = all.flatMap((server) => embeddedFrontends(server).filter((each) => each !== server))
  const included = all.flatMap((each) => javaSiblings(each).filter((path) => path !== each))

  return parts.filter((part) => {
    const path = join(folder, part)
    const isJavaLibrary = included.includes(path) && javaBuildFile(path) !== '' && !isJavaProgram(path)
    return !frontends.includes(path) && !isJavaLibrary && !isGoLibrary(path)
  })
}

function isGoLibrary(folder: string): boolean {
  const code = has(folder, 'go.mod') ? goCode(folder) : []
  return code.length > 0 && !code.some(([, source]) => isGoProgram(source) || /^package main\b/m.test(source))
}

function servesHttp(module: string): boolean {
  if (dependencyNames(module).some((name) => WEB_LIBRARY.test(name))) return true
  return filesBelow(module, /^src\/main\/.*\.(java|kt)$/).some((path) => /\bHttpServer\b/.test(text(module, path)))
}
