ALTER TABLE parcels ADD COLUMN insured BOOLEAN NOT NULL DEFAULT false, ADD COLUMN label VARCHAR(10);
UPDATE parcels SET label = 'P' || id;
ALTER TABLE parcels ALTER COLUMN label SET NOT NULL, ALTER COLUMN grams TYPE INT USING grams::int, DROP COLUMN note;
CREATE INDEX parcels_by_route ON parcels (route);
