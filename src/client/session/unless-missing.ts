import { codeOf } from '../../base/errors.ts'

/* This folder holds what the CLI does itself for coordinators of earlier releases, which lack a route. Nothing else may loop over changes. */

/** Turns the error of a route that the coordinator does not have into undefined. */
export function unlessMissing(error: unknown): undefined {
  if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND' && codeOf(error) !== 'P2P_HTTP_METHOD_NOT_ALLOWED') throw error
}
