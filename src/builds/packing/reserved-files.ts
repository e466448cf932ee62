import { realpathSync } from 'node:fs'
import { relative, sep } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import type { Manifest } from '../../service/index.ts'
import { commandTexts } from '../detect/project.ts'
import { wordsOf } from './ignored-files.ts'
import type { Selection } from './service-folder.ts'

/** A file or folder that the deploy names for another purpose, so that no site may serve it. */
export interface ReservedFile {
  /** An absolute path, which need not exist. */
  path: string
  /** A file of variables is not even packed, because the service receives its content as variables. */
  hasVariables?: boolean
}

/** Removes a file or folder from the selection, and reports it as excluded. */
export function leaveOut({ files, leftOut }: Selection, top: string): void {
  for (const path of files.keys()) {
    if (isAtOrBelow(path, top) && files.delete(path)) leftOut.add(top)
  }
}

/**
 * Removes the files of variables from the selection, unless the service's commands read them. Whatever "files" lists is not reserved.
 * @param folder a real path
 * @returns the reserved paths that remain in the bundle
 */
export function applyReserved(
  folder: string,
  selection: Selection,
  manifest: Manifest,
  reserved: readonly ReservedFile[],
): string[] {
  const listed = wordsOf(Array.isArray(manifest['files']) ? manifest['files'].map(String) : [])
  const inside = reserved.flatMap(({ path, hasVariables }) => {
    const own = pathIn(folder, path)
    return own === '' || listed.includes(own) ? [] : [{ own, hasVariables }]
  })
  const read = inside.length > 0 ? wordsOf(commandTexts(folder, manifest)) : []
  for (const { own, hasVariables } of inside) if (hasVariables && !read.includes(own)) leaveOut(selection, own)
  const paths = [...new Set(inside.map(({ own }) => own))].sort()
  return paths.filter((top) => selection.files.keys().some((path) => isAtOrBelow(path, top)))
}

/** Returns a path as a bundle of the folder would name it. @param folder a real path */
export function pathIn(folder: string, path: string): string {
  const real = tryOr(() => realpathSync.native(path), path)
  return relative(folder, real).split(sep).join('/').normalize('NFC')
}
