-- Lists the objects of the current database, in an order in which they can be created, apart from views that use other views.
SELECT 'TABLE', table_name FROM information_schema.tables WHERE table_schema = database() AND table_type <> 'VIEW';
SELECT 'DEFAULT', table_name, column_name, column_default FROM information_schema.columns JOIN information_schema.tables USING (table_schema, table_name)
  WHERE table_schema = database() AND table_type <> 'VIEW' AND column_default LIKE '%nextval(`%';
SELECT routine_type, routine_name FROM information_schema.routines WHERE routine_schema = database() ORDER BY routine_type;
SELECT 'VIEW', table_name, view_definition FROM information_schema.views WHERE table_schema = database();
SELECT 'TRIGGER', trigger_name FROM information_schema.triggers WHERE trigger_schema = database() ORDER BY action_order;
SELECT 'EVENT', event_name FROM information_schema.events WHERE event_schema = database();
