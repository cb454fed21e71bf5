-- PostgreSQL runs this file once, when its volume is empty.
-- The role shop owns the tables. The application logs in as shop_a or shop_b, which take turns,
-- so that a new password works before the old one is withdrawn.
\set password `cat /run/secrets/db_first_password`
CREATE ROLE shop;
CREATE DATABASE shop OWNER shop;
CREATE USER shop_a IN ROLE shop PASSWORD :'password';
CREATE USER shop_b IN ROLE shop;
ALTER USER shop_a SET role = shop;
ALTER USER shop_b SET role = shop;
-- The superuser can connect only from inside the database's container.
ALTER USER postgres PASSWORD NULL;
