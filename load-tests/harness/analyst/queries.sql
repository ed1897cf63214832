-- spans per service
SELECT service_name, count(*) FROM spans GROUP BY 1 ORDER BY 1;
-- error rate per operation
SELECT service_name, name, avg(CASE WHEN status = 'error' THEN 1 ELSE 0 END) FROM spans GROUP BY 1, 2 ORDER BY 1, 2;
-- median latency per service
SELECT service_name, median(duration_ns::double) FROM spans WHERE kind = 'server' GROUP BY 1 ORDER BY 1;
-- requests per minute
SELECT extract(epoch FROM m)::bigint, n FROM (SELECT date_trunc('minute', time) m, count(*) n FROM spans WHERE kind = 'server' GROUP BY 1) q ORDER BY 1;
-- latency per route
SELECT attributes['http.route'], count(*), avg(duration_ns) FROM spans WHERE attributes['http.route'] IS NOT NULL GROUP BY 1 ORDER BY 1;
-- server errors per pod
SELECT pod, count(*) FROM spans WHERE attributes['http.response.status_code']::int >= 500 GROUP BY 1 ORDER BY 1;
-- busiest users
SELECT attributes['user.id'], count(*) FROM spans WHERE attributes['user.id'] IS NOT NULL GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- traces per service
SELECT service_name, count(DISTINCT trace_id) FROM spans GROUP BY 1 ORDER BY 1;
-- largest traces
SELECT trace_id, count(*) FROM spans GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- newest spans
SELECT span_id AS id, * FROM spans ORDER BY time DESC LIMIT 10;
-- slowest spans
SELECT trace_id, name, duration_ns FROM spans ORDER BY duration_ns DESC, span_id LIMIT 20;
-- three slowest spans per service
SELECT service_name, trace_id, duration_ns FROM (
  SELECT service_name, trace_id, duration_ns, row_number() OVER (PARTITION BY service_name ORDER BY duration_ns DESC) n FROM spans) q
WHERE n <= 3 ORDER BY 1, 3;
-- spans of the slowest trace
SELECT span_id, name, duration_ns FROM spans WHERE trace_id = (SELECT trace_id FROM spans ORDER BY duration_ns DESC LIMIT 1) ORDER BY 1;
-- time per service in failed traces
SELECT service_name, sum(duration_ns) FROM spans
WHERE trace_id IN (SELECT trace_id FROM spans WHERE status = 'error' AND parent_span_id IS NULL) GROUP BY 1 ORDER BY 1;
-- calls between services
SELECT p.service_name AS caller, c.service_name, count(*) FROM spans c JOIN spans p ON c.trace_id = p.trace_id AND c.parent_span_id = p.span_id
WHERE c.service_name <> p.service_name GROUP BY 1, 2 ORDER BY 1, 2;
-- failed spans without a failed child
SELECT name, count(*) FROM spans p WHERE status = 'error'
AND NOT EXISTS (SELECT 1 FROM spans c WHERE c.status = 'error' AND c.trace_id = p.trace_id AND c.parent_span_id = p.span_id) GROUP BY 1 ORDER BY 1;
-- outliers per operation
SELECT name, count(*) FROM spans JOIN (SELECT name, avg(duration_ns) mean FROM spans GROUP BY 1) m USING (name)
WHERE duration_ns > 10 * mean GROUP BY 1 ORDER BY 1;
-- peak of the busiest pods
WITH busy AS (SELECT pod FROM spans GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT 5)
SELECT pod, max(n) FROM (SELECT pod, date_trunc('minute', time), count(*) n FROM busy JOIN spans USING (pod) GROUP BY 1, 2) q GROUP BY 1 ORDER BY 1;
-- lines per service
SELECT service_name, count(*) FROM logs GROUP BY 1 ORDER BY 1;
-- lines with a word
SELECT pod, count(*) FROM logs WHERE line LIKE '%PoolExhausted%' GROUP BY 1 ORDER BY 1;
-- newest lines
SELECT pod, line FROM logs ORDER BY time DESC LIMIT 10;
-- lines of one user
SELECT count(*) FROM logs WHERE (line->'user'->>'id') = 'u77';
-- error messages
SELECT line->>'msg', count(*) FROM logs WHERE (line->>'level') = 'error' GROUP BY 1 ORDER BY 1;
-- mean of a JSON field
SELECT service_name, avg((line->>'took')::int) FROM logs GROUP BY 1 ORDER BY 1;
-- lines of slow traces
SELECT count(*), max(line) FROM logs WHERE metadata['trace_id'] IN (SELECT trace_id FROM spans WHERE duration_ns > 1000000000);
-- lines joined with failed requests
SELECT s.name, count(*), max(line) FROM logs l JOIN spans s ON l.metadata['trace_id'] = s.trace_id
WHERE s.status = 'error' AND s.parent_span_id IS NULL GROUP BY 1 ORDER BY 1;
-- requests joined with error lines
SELECT s.name, count(*) FROM spans s JOIN logs l ON l.metadata['trace_id'] = s.trace_id
WHERE line LIKE '%Timeout%' AND s.parent_span_id IS NULL GROUP BY 1 ORDER BY 1;
-- errors and peak memory per pod
SELECT pod, errors, peak FROM (SELECT pod, count(*) errors FROM spans WHERE status = 'error' GROUP BY 1) e
JOIN (SELECT pod, max(value) peak FROM samples WHERE name = 'memory_bytes' GROUP BY 1) m USING (pod) ORDER BY 1;
-- failed spans with the sample before
SELECT s.service_name, count(*), avg(m.value) FROM spans s
ASOF JOIN (SELECT pod, time, value FROM samples WHERE name = 'memory_bytes') m ON s.pod = m.pod AND s.time >= m.time
WHERE s.status = 'error' GROUP BY 1 ORDER BY 1;
-- error lines of the slowest traces with the memory before
SELECT l.line, m.value FROM logs l
JOIN (SELECT trace_id FROM spans WHERE parent_span_id IS NULL ORDER BY duration_ns DESC LIMIT 100) s ON l.metadata['trace_id'] = s.trace_id
ASOF LEFT JOIN (SELECT pod, time, value FROM samples WHERE name = 'memory_bytes') m ON l.pod = m.pod AND l.time >= m.time
WHERE (l.line->>'level') = 'error' ORDER BY 1;
