FROM busybox:latest AS site
RUN echo built in two stages > /index.html

FROM busybox:latest
WORKDIR /www
COPY --from=site /index.html .
CMD ["httpd", "-f"]
