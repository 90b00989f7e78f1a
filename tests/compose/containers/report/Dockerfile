FROM localhost/postgres:pgregent

COPY postgres0.yml /postgres0.yml
COPY postgres1.yml /postgres1.yml
