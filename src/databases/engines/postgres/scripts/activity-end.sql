-- Calls :signal, which ends the session :id or its statement. One statement finds and signals it, which leaves no time for its process ID to be reused.
\ir activity-view.sql
SELECT CASE WHEN NOT can_end THEN 'protected' WHEN :signal(pid) THEN 'ended' END FROM activity WHERE id = :'id';
