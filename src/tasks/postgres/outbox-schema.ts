/* The schema `p2p` in an app's database. See docs/reference/task-transactions.md. */
import { escapeLiteral } from 'pg'
import type { ProjectScope } from '../../base/services/scope.ts'
import { DATABASE_IDENTITY, DELAY_MS_MAX, TASK_BYTES_MAX } from '../../service/index.ts'

export const CREATE_OUTBOX = `
  CREATE SCHEMA IF NOT EXISTS p2p;
  CREATE TABLE p2p.outbox (
    seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    project text NOT NULL,
    database text NOT NULL DEFAULT (${DATABASE_IDENTITY}),
    entry text NOT NULL,
    params text NOT NULL,
    refusal text
  );
  CREATE INDEX outbox_waiting ON p2p.outbox (seq) WHERE refusal IS NULL;
  COMMENT ON TABLE p2p.outbox IS 'Tasks and events of committed transactions, which P2P Core moves to the queue';`

export const QUEUE_TASK = 'p2p.queue_task(text, jsonb, text, text, interval, text)'

export function createQueueTask(body: string): string {
  return `CREATE OR REPLACE FUNCTION p2p.queue_task(
      method text, params jsonb DEFAULT '{}', id text DEFAULT NULL, key text DEFAULT NULL, delay interval DEFAULT '0', caller text DEFAULT NULL
    ) RETURNS text LANGUAGE plpgsql AS ${escapeLiteral(body)}`
}

/** The function writes an `OutboxEntry`, and returns the ID that `derivedId` or `digestOf` will give its task. */
export function queueTaskBody({ project, id, keys, aliases }: ProjectScope): string {
  const literal = (value: unknown): string => escapeLiteral(JSON.stringify(value))
  return `
DECLARE
  nonce text := md5(concat(random(), clock_timestamp(), txid_current()));
  added_ms bigint := floor(extract(epoch FROM clock_timestamp()) * 1000);
  delay_ms bigint := extract(epoch FROM coalesce(delay, '0')) * 1000;
  service text := split_part(method, '/', 1);
  resolved text := coalesce(${literal({ ...aliases, ...keys })}::jsonb ->> service, service) || substr(method, length(service) + 1);
  body text := coalesce(params, '{}');
  problem text := CASE
    WHEN method IS NULL OR method !~ '^[^/ ]+/[^/ ]+$' THEN 'write the method as SERVICE/METHOD, such as mail/send'
    WHEN jsonb_typeof(params) <> 'object' THEN 'params must be a JSON object'
    WHEN octet_length(body) > ${TASK_BYTES_MAX} THEN 'params is too large. Put large data in a bucket, and pass its name'
    WHEN length(id) NOT BETWEEN 1 AND 512 OR length(key) NOT BETWEEN 1 AND 512 THEN 'id and key must have 1 to 512 characters'
    WHEN delay_ms NOT BETWEEN 0 AND ${DELAY_MS_MAX} THEN 'delay is negative or too long'
  END;
BEGIN
  IF problem IS NOT NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'Cannot queue the task: ' || problem;
  END IF;

  INSERT INTO p2p.outbox (project, entry, params) VALUES (${escapeLiteral(project)}, jsonb_strip_nulls(jsonb_build_object(
    'kind', 'sql', 'method', method, 'service', caller, 'name', id, 'key', key,
    'delayMs', delay_ms, 'addedMs', added_ms, 'nonce', nonce, 'traceId', md5(nonce)
  )), body);

  IF id IS NULL THEN
    RETURN to_hex(added_ms / 1000) || left(encode(sha256(convert_to(nonce, 'UTF8')), 'hex'), 18);
  END IF;
  RETURN left(encode(sha256(convert_to(array_to_json(ARRAY[${escapeLiteral(project)}, ${escapeLiteral(id)}, resolved, id])::text, 'UTF8')), 'hex'), 24);
END`
}
